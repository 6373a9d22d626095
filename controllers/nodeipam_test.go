package controllers

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

func TestNodesGetARangeOfEachFamily(t *testing.T) {
	k := apitest.Start(t)
	const nodes = "/api/v1/nodes"
	send(t, k, "POST", nodes, `{"metadata":{"name":"old"},"spec":{"podCIDR":"10.244.0.0/26"}}`)
	runSelected(t, k, Config{
		Selection: []string{"nodeipam"}, PodCIDR: netip.MustParsePrefix("10.244.0.0/25"), NodeCIDRBits: 26,
		SecondaryPodCIDR: netip.MustParsePrefix("fd00::/48"),
	})
	cidrs := func(name string) func(context.Context) (string, error) {
		return func(ctx context.Context) (string, error) {
			n, err := k.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
			return strings.Join(n.Spec.PodCIDRs, " "), err
		}
	}
	send(t, k, "POST", nodes, `{"metadata":{"name":"new"},"status":{"capacity":{"pods":"110"}}}`)
	shows(t, "10.244.0.64/26 fd00::/64", cidrs("new"))
	send(t, k, "POST", nodes, `{"metadata":{"name":"late"}}`)
	shows(t, "late:CIDRNotAvailable new:CIDRTooSmall old:CIDRFamilyMissing", func(ctx context.Context) (string, error) {
		events, err := k.CoreV1().Events("").List(ctx, metav1.ListOptions{})
		var list []string
		for _, e := range events.Items {
			list = append(list, e.InvolvedObject.Name+":"+e.Reason)
		}
		slices.Sort(list)
		return strings.Join(slices.Compact(list), " "), err
	})
	send(t, k, "DELETE", nodes+"/old", "{}")
	shows(t, "10.244.0.0/26 fd00:0:0:1::/64", cidrs("late"))
}
