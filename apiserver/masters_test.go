package apiserver_test

import (
	"context"
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/etcd/etcdtest"
)

// Three masters on a store of three members, as in a cluster: what one acknowledges, the others
// list at once.
func TestThreeMasters(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var masters []*apitest.Server
	for i, m := range etcdtest.Start(t, 3, nil) {
		masters = append(masters, apitest.Start(t, func(c *apiserver.Config) {
			c.KV = m
			c.Address = addrPort(fmt.Sprintf("192.0.2.%d:6443", i+1))
		}))
	}
	for i := range 12 {
		makeMap(t, ctx, masters[i%3], fmt.Sprint("m", i))
		list, err := masters[(i+1)%3].CoreV1().ConfigMaps("default").List(ctx, metav1.ListOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if len(list.Items) != i+1 {
			t.Fatalf("after %d creations the next master lists %d", i+1, len(list.Items))
		}
	}
}
