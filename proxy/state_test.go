package proxy

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/proxy/internal/claims"
	"github.com/xebec-io/xebec/proxy/internal/health"
	"github.com/xebec-io/xebec/proxy/rules"
)

// Few names, addresses and ports make the objects collide often.
func TestChangesAddUpToTheWholeTable(t *testing.T) {
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := newState(Config{NodeName: "n0", ServiceRanges: [2]netip.Prefix{netip.MustParsePrefix("10.96.0.0/16"), netip.MustParsePrefix("fd00::/112")}},
			health.New(""), &record.FakeRecorder{})
		s.pods, s.nodes = cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil), cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
		s.slices = cache.NewIndexer(cache.MetaNamespaceKeyFunc, cache.Indexers{byService: func(obj any) ([]string, error) {
			return []string{serviceOf(obj.(*discoveryv1.EndpointSlice)).String()}, nil
		}})
		table := rules.Table{}
		for step := range 100 {
			for range 1 + r.IntN(3) {
				changeAtRandom(r, s)
			}
			change := s.recompute()
			for f, target := range change {
				if old, had := table[f]; target == nil && !had || target != nil && had && target.Equal(old) {
					t.Fatalf("seed %d, step %d: %v is written without need", seed, step, f)
				}
			}
			table.Update(change)

			whole := s.node.Build(oldestFirst[*corev1.Service](s.services), oldestFirst[*discoveryv1.EndpointSlice](s.slices))
			s.node.AddHostPorts(whole, oldestFirst[*corev1.Pod](s.pods))
			for f, want := range table.Diff(whole) {
				t.Fatalf("seed %d, step %d: %v is %+v, want %+v", seed, step, f, table[f], want)
			}
		}
	}
}

func oldestFirst[T metav1.Object](from cache.Indexer) (list []T) {
	for _, obj := range from.List() {
		list = append(list, obj.(T))
	}
	slices.SortFunc(list, func(a, b T) int {
		return cmp.Or(a.GetCreationTimestamp().Compare(b.GetCreationTimestamp().Time), strings.Compare(a.GetName(), b.GetName()))
	})
	return list
}

// changeAtRandom writes or deletes an object, as the informers would.
func changeAtRandom(r *rand.Rand, s *state) {
	numbered := func(prefix string) string { return fmt.Sprint(prefix, r.IntN(4)) }
	address := func(ipv4, ipv6 string) string { return numbered([]string{ipv4, ipv6}[r.IntN(2)]) }
	maybe := func() *bool { return new(r.IntN(3) > 0) }
	port := func() int32 { return 80 + r.Int32N(2) }
	meta := metav1.ObjectMeta{Namespace: "a", Name: numbered("o"), CreationTimestamp: metav1.NewTime(time.Unix(r.Int64N(3), 0))}
	write := func(to cache.Indexer, obj any) {
		if r.IntN(4) == 0 {
			_ = to.Delete(obj)
		} else {
			_ = to.Update(obj)
		}
	}
	switch r.IntN(8) {
	case 0:
		write(s.nodes, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n0", Labels: map[string]string{corev1.LabelTopologyZone: numbered("z")}}})
	case 1:
		ports := []corev1.ContainerPort{{HostPort: port(), ContainerPort: 1, HostIP: []string{"", address("10.96.0.", "fd00::")}[r.IntN(2)]}}
		write(s.pods, &corev1.Pod{
			ObjectMeta: meta, Spec: corev1.PodSpec{NodeName: "n0", Containers: []corev1.Container{{Ports: ports}}},
			Status: corev1.PodStatus{PodIP: address("10.244.0.", "fd01::")},
		})
		s.touch(claims.Owner{Pod: true, ObjectName: cache.MetaObjectToName(&meta)})
	case 2, 3, 4:
		service := &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{
			ClusterIPs: []string{numbered("10.96.0."), numbered("fd00::")}[:1+r.IntN(2)], ExternalIPs: []string{address("10.96.0.", "fd00::")},
			Ports:                 []corev1.ServicePort{{Port: port(), NodePort: port(), Protocol: []corev1.Protocol{"TCP", "UDP"}[r.IntN(2)]}},
			ExternalTrafficPolicy: []corev1.ServiceExternalTrafficPolicy{"Cluster", "Local"}[r.IntN(2)],
		}}
		service.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: address("10.96.0.", "fd00::")}}
		write(s.services, service)
		s.touch(claims.Owner{ObjectName: cache.MetaObjectToName(&meta)})
	default:
		meta.Labels = map[string]string{discoveryv1.LabelServiceName: numbered("o")}
		slice := &discoveryv1.EndpointSlice{ObjectMeta: meta, Ports: []discoveryv1.EndpointPort{{Port: new(port())}}}
		for range r.IntN(5) {
			slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
				Addresses: []string{address("10.244.0.", "fd01::")}, NodeName: new(numbered("n")),
				Conditions: discoveryv1.EndpointConditions{Ready: maybe(), Serving: maybe(), Terminating: maybe()},
				Hints:      &discoveryv1.EndpointHints{ForZones: []discoveryv1.ForZone{{Name: numbered("z")}}},
			})
		}
		for _, version := range []*discoveryv1.EndpointSlice{get[discoveryv1.EndpointSlice](s.slices, cache.MetaObjectToName(slice)), slice} {
			if version != nil {
				s.touch(claims.Owner{ObjectName: serviceOf(version)})
			}
		}
		write(s.slices, slice)
	}
}
