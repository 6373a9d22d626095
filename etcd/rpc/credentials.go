package rpc

import (
	"context"
	"errors"
	"net"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/switchboard"
)

// administration maps the methods whose authorization does not depend on keys to the permission
// that they need. The member authorizes the other services' calls, because it knows the keys.
var administration = map[string]auth.Call{
	pb.Cluster_MemberAdd_FullMethodName:      auth.Administer,
	pb.Cluster_MemberRemove_FullMethodName:   auth.Administer,
	pb.Cluster_MemberUpdate_FullMethodName:   auth.Administer,
	pb.Cluster_MemberPromote_FullMethodName:  auth.Administer,
	pb.Cluster_MemberList_FullMethodName:     auth.Observe,
	pb.Maintenance_Alarm_FullMethodName:      auth.Administer, // listing alarms needs only Observe
	pb.Maintenance_Status_FullMethodName:     auth.Observe,
	pb.Maintenance_Defragment_FullMethodName: auth.Administer,
	pb.Maintenance_Hash_FullMethodName:       auth.Administer,
	pb.Maintenance_HashKV_FullMethodName:     auth.Administer,
	pb.Maintenance_Snapshot_FullMethodName:   auth.Administer,
	pb.Maintenance_MoveLeader_FullMethodName: auth.Administer,
	pb.Maintenance_Downgrade_FullMethodName:  auth.Administer,
}

func (s *Server) permit(ctx context.Context, method string, req any) error {
	call, here := administration[method]
	if !here {
		return nil
	}
	if r, ok := req.(*pb.AlarmRequest); ok && r.Action == pb.AlarmRequest_GET {
		call = auth.Observe
	}
	return statusOf(s.cfg.Member.Permit(ctx, &auth.Operation{Call: call}))
}

// credentials returns the client's token, or else the common name of its verified certificate.
func (s *Server) credentials(ctx context.Context) auth.Credentials {
	for _, field := range []string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if v := metadata.ValueFromIncomingContext(ctx, field); len(v) > 0 {
			return auth.Credentials{Token: strings.TrimPrefix(v[0], "Bearer ")}
		}
	}
	if !s.cfg.CommonNames {
		return auth.Credentials{}
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(credentials.TLSInfo); ok && len(info.State.VerifiedChains) > 0 {
			return auth.Credentials{CommonName: info.State.VerifiedChains[0][0].Subject.CommonName}
		}
	}
	return auth.Credentials{}
}

// connected is a TransportCredentials for connections whose TLS handshake the switchboard has
// already done.
type connected struct{}

func (connected) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if state := switchboard.Handshake(conn); state != nil {
		return conn, credentials.TLSInfo{
			State: *state, CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
		}, nil
	}
	return conn, nil, nil
}

func (connected) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are for servers")
}

func (connected) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (c connected) Clone() credentials.TransportCredentials { return c }

func (connected) OverrideServerName(string) error { return nil }
