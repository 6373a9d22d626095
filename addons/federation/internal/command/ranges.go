package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

// ranges returns the addresses of the cluster's pods and Services.
func (k *clients) ranges(ctx context.Context, o JoinOptions) (api.Ranges, error) {
	r := api.Ranges{Pods: slices.Clone(o.PodRanges), Services: slices.Clone(o.ServiceRanges)}
	if o.PlacementOnly {
		if len(r.Pods)+len(r.Services) > 0 {
			return r, errors.New("--placement-only joins without address ranges: leave them out")
		}
		return r, nil
	}
	if len(r.Pods) == 0 {
		if r.Pods = k.podRanges(ctx); len(r.Pods) == 0 {
			return r, errors.New("the cluster does not say which addresses its pods have: give --cluster-cidr, or --placement-only")
		}
	}
	if len(r.Services) == 0 {
		list, err := k.core.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
		if err != nil {
			return r, fmt.Errorf("find the addresses of Services (or give --service-cluster-ip-range): %w", err)
		}
		for _, item := range list.Items {
			r.Services = append(r.Services, api.ParseRanges(strings.Join(item.Spec.CIDRs, ","))...)
		}
	}
	for _, list := range [][]netip.Prefix{r.Pods, r.Services} {
		for i := range list {
			list[i] = list[i].Masked()
		}
	}
	return r, nil
}

// podRanges asks a master of Xebec, and then kubeadm's record. Kubernetes has no API for it.
func (k *clients) podRanges(ctx context.Context) []netip.Prefix {
	var report clusterapi.Report
	if data, err := k.core.Discovery().RESTClient().Get().AbsPath(clusterapi.SelfPath).DoRaw(ctx); err == nil && json.Unmarshal(data, &report) == nil {
		return slices.DeleteFunc(report.PodRanges[:], func(p netip.Prefix) bool { return !p.IsValid() })
	}
	var kubeadm struct {
		Networking struct {
			PodSubnet string `json:"podSubnet"`
		} `json:"networking"`
	}
	record, err := k.core.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "kubeadm-config", metav1.GetOptions{})
	if err != nil || yaml.Unmarshal([]byte(record.Data["ClusterConfiguration"]), &kubeadm) != nil {
		return nil
	}
	return api.ParseRanges(kubeadm.Networking.PodSubnet)
}
