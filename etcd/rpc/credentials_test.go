package rpc

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// An RPC that a newer API version adds must not be open to everyone by default.
func TestAdministrationIsComplete(t *testing.T) {
	for _, service := range []grpc.ServiceDesc{pb.Cluster_ServiceDesc, pb.Maintenance_ServiceDesc} {
		var names []string
		for _, m := range service.Methods {
			names = append(names, m.MethodName)
		}
		for _, s := range service.Streams {
			names = append(names, s.StreamName)
		}
		for _, name := range names {
			if _, ok := administration["/"+service.ServiceName+"/"+name]; !ok {
				t.Errorf("%s.%s has no line in the table", service.ServiceName, name)
			}
		}
	}
}
