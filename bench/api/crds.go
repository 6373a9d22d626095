package api

import (
	"context"
	"fmt"
	"net/http"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/internal/kube/samplecrd"
	"github.com/xebec-io/xebec/internal/wait"
)

const crdsPath = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

// installCRDs creates large CRDs and one object of each, and then reads what kubectl and Helm read.
// The memory is measured right afterwards.
func installCRDs(ctx context.Context, c *cluster) (bench.Sample, error) {
	return c.servers.Measure(func() (none bench.Outcome, _ error) {
		begin, admin := time.Now(), c.admins[0]
		for n := range c.crds {
			if err := admin.do(ctx, request{method: http.MethodPost, path: crdsPath, json: samplecrd.New(n)}); err != nil {
				return none, err
			}
		}
		// These are retried: a server takes a moment to serve a new CRD.
		var requests []request
		for n := range c.crds {
			spec := samplecrd.New(n).Spec
			object := map[string]any{"apiVersion": spec.Group + "/v1", "kind": spec.Names.Kind, "metadata": map[string]any{"generateName": "a"}, "spec": struct{}{}}
			requests = append(requests, request{method: http.MethodPost, path: "/apis/" + spec.Group + "/v1/" + spec.Names.Plural, json: object, accept: jsonMedia})
		}
		for _, r := range append(requests, clientReads...) {
			if err := c.awaitAll(ctx, c.admins, r); err != nil {
				return none, err
			}
		}
		return bench.Outcome{Latencies: []time.Duration{time.Since(begin)}}, nil
	})
}

var clientReads = []request{
	{path: crdsPath, accept: jsonMedia},
	{path: "/apis", accept: jsonMedia},
	{path: "/openapi/v3", accept: jsonMedia},
	{path: "/openapi/v2", accept: "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"},
}

// deleteCRDs deletes all CRDs, and measures the memory when they have been gone for a while.
func deleteCRDs(ctx context.Context, c *cluster) (bench.Sample, error) {
	for n := range c.crds {
		if err := c.admins[0].do(ctx, request{method: http.MethodDelete, path: crdsPath + "/" + samplecrd.New(n).Name, accept: jsonMedia}); err != nil {
			return bench.Sample{}, err
		}
	}
	err := c.await(ctx, func(ctx context.Context) error {
		var list apiextensionsv1.CustomResourceDefinitionList
		err := c.admins[0].do(ctx, request{path: crdsPath + "?limit=1", into: &list})
		if err == nil && len(list.Items) > 0 {
			err = fmt.Errorf("the CRD %s is still there", list.Items[0].Name)
		}
		return err
	})
	if err != nil {
		return bench.Sample{}, err
	}
	return c.servers.Measure(func() (bench.Outcome, error) {
		wait.For(ctx, c.settle)
		return bench.Outcome{}, ctx.Err()
	})
}
