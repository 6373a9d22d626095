package apiserver

import (
	"net/http"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/fairness"
	"github.com/xebec-io/xebec/apiserver/rest"
)

// defaultSeats is the sum of kube-apiserver's defaults for --max-requests-inflight and
// --max-mutating-requests-inflight.
const defaultSeats = 400 + 200

// newFlowControl returns the API Priority and Fairness filter, which limits concurrent requests.
func (s *Server) newFlowControl() (*fairness.Controller, error) {
	kind := func(name string) *cache.Kind {
		resource := s.table.View().Named(schema.GroupResource{Group: flowcontrolv1.GroupName, Resource: name})
		if resource == nil {
			return nil
		}
		return s.cache.Kind(resource)
	}
	return fairness.New(fairness.Config{
		Seats: s.config.Seats, Schemas: kind("flowschemas"), Levels: kind("prioritylevelconfigurations"),
		Describe: s.describeForFairness, Logger: s.config.Logger, Metrics: s.config.Metrics,
	})
}

// describeForFairness returns the attributes by which API Priority and Fairness classifies a
// request.
func (s *Server) describeForFairness(r *http.Request) fairness.Request {
	f := fairness.Request{Attributes: attributes(r)}
	path := rest.PathOf(r)
	if path == nil {
		return f
	}
	f.Stream = path.Streams(r)
	if f.Verb == "list" && f.Name == "" {
		resource := s.table.View().Resource(schema.GroupVersionResource{Group: path.Group, Version: path.Version, Resource: path.Resource})
		if resource != nil && resource.Prefix != "" {
			f.Objects = s.cache.Kind(resource).Len()
		}
	}
	return f
}
