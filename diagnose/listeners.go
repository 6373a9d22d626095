package diagnose

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/apis/listeners"
)

// Bounds on the requests to kubelets for one question.
const (
	maxSocketRequests = 100
	socketTimeout     = 2 * time.Second
	maxSocketTime     = 2 * socketTimeout
)

// socketLog holds what the kubelets have reported.
type socketLog struct {
	byPod       map[types.UID]*[]listeners.Socket // nil: not known
	silentNodes map[string]bool
	spent       time.Duration
}

// socketsOf returns the sockets that a pod listens on, or nil if they are not known.
func (q *inquiry) socketsOf(pod *corev1.Pod) *[]listeners.Socket {
	log := &q.sockets
	running := filter(pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool { return s.State.Running != nil && s.ContainerID != "" })
	switch known, asked := log.byPod[pod.UID]; {
	case asked || len(running) == 0 || log.silentNodes[pod.Spec.NodeName]:
		return known
	case pod.Spec.HostNetwork:
		q.skip("sockets of pods with hostNetwork")
		return nil
	case len(log.byPod) >= maxSocketRequests || log.spent >= maxSocketTime:
		q.skip("sockets of further pods: ask about one Service")
		return nil
	}
	ctx, cancel := context.WithTimeout(q.ctx, socketTimeout)
	defer cancel()
	began := time.Now()
	sockets, err := listeners.Get(ctx, q.api, pod, running[0].Name)
	log.spent += time.Since(began)
	switch set(&log.byPod, pod.UID, nil); {
	case err != nil && ctx.Err() != nil:
		set(&log.silentNodes, pod.Spec.NodeName, true)
		q.skip("sockets of pods on node " + pod.Spec.NodeName + ": it did not respond in time")
	case err != nil:
		q.failed("sockets of pods", pod.Namespace, err)
	case len(sockets) == 0 && pod.Spec.RuntimeClassName != nil:
		q.skip("sockets of pods of RuntimeClass " + *pod.Spec.RuntimeClassName + ": it may have its own network stack")
	default:
		log.byPod[pod.UID] = &sockets
	}
	return log.byPod[pod.UID]
}

// serviceListeners compares a Service's ports with the sockets of the oldest pod of each workload. It
// reports whether that has settled if any port works.
func (q *inquiry) serviceListeners(s *corev1.Service, ports []corev1.ServicePort, pods []*corev1.Pod) (causes []*cause, settled bool) {
	pods = slices.Clone(pods)
	slices.SortStableFunc(pods, func(a, b *corev1.Pod) int { return a.CreationTimestamp.Compare(b.CreationTimestamp.Time) })
	seen := map[Object]bool{}
	for _, pod := range pods {
		if seen[q.workloadOf(pod)] {
			continue
		}
		seen[q.workloadOf(pod)] = true
		var closed []*Finding
		severity := Error
		for _, port := range ports {
			number, _ := findPort(pod, port.TargetPort, port.Protocol)
			if f, open := q.listener(endpoint{pod, port.Protocol, number}); open {
				settled, severity = true, Warning // Charts often publish ports of features that are off.
			} else if f != nil {
				route := fmt.Sprintf("it sends port %d there", port.Port)
				if s.Spec.ClusterIP == corev1.ClusterIPNone {
					route = "it is headless, so its targetPort has no effect"
				} else if f.Code == "NothingListens" && f.Certain { // The server is on another port.
					f.Next = kubectl("edit", identify(s))
				}
				f.Evidence = append(f.Evidence, about(s, route))
				settled, closed = true, append(closed, f)
			}
		}
		for _, f := range closed {
			f.Severity = severity
			causes = append(causes, q.likely(*f)...)
		}
	}
	return causes, settled
}

// listener returns a finding if nothing listens at an endpoint, and true if something does. It returns
// neither if that is not known, or if the pod may still be starting.
func (q *inquiry) listener(e endpoint) (_ *Finding, open bool) {
	if e.port == 0 || e.protocol == corev1.ProtocolSCTP {
		return nil, false
	}
	sockets := q.socketsOf(e.pod)
	if sockets == nil {
		return nil, false
	}
	var all, elsewhere []string
	for _, s := range *sockets {
		if all = append(all, s.String()); s.Protocol != e.protocol || int32(s.Address.Port()) != e.port {
			continue
		}
		for _, ip := range e.pod.Status.PodIPs {
			if address, _ := netip.ParseAddr(ip.IP); s.Accepts(address) {
				return nil, true
			}
		}
		elsewhere = append(elsewhere, s.Address.Addr().String())
	}
	workload := q.workloadOf(e.pod)
	f := &Finding{
		Code: "NothingListens", Object: workload, Next: edit(workload),
		Cause:    fmt.Sprintf("Nothing in %s listens on port %d/%s.", workload, e.port, e.protocol),
		Evidence: []string{about(e.pod, "its listening sockets: "+some(all))},
		// A mesh's sidecar, or a pod that only routes, takes packets by NAT rules.
		Certain: len(all) > 0 && len(containerSpecs(&e.pod.Spec)) == 1,
	}
	if elsewhere != nil {
		f.Code = "ListensOnOtherAddress"
		f.Cause = fmt.Sprintf("The server on port %d/%s of %s listens only on %s. It must listen on all addresses.", e.port, e.protocol, workload, some(elsewhere))
	} else if slices.ContainsFunc(e.pod.Status.ContainerStatuses, func(s corev1.ContainerStatus) bool {
		return s.State.Running == nil || !q.lasted(s.State.Running.StartedAt, slow)
	}) {
		q.underWay("%s has just started, and does not listen on port %d yet.", identify(e.pod), e.port)
		return nil, false
	}
	return f, false
}
