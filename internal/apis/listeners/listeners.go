// Package listeners is the request by which `xebec why` asks a kubelet for the sockets that a pod
// listens on.
//
// It is a parameter of the subresource pods/log. So it needs that permission and no new one, and
// takes the same way through API servers and a federation's relay.
package listeners

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
)

// Parameter asks for a JSON list of [Socket] in place of the log.
const Parameter = "xebec.io/listeners"

const maxResponseBytes = 1 << 20

// Socket is a listening TCP socket or an unconnected UDP socket.
type Socket struct {
	Protocol corev1.Protocol `json:"protocol"`
	Address  netip.AddrPort  `json:"address"`
}

func (s Socket) String() string { return fmt.Sprintf("%s/%s", s.Address, s.Protocol) }

// Accepts reports whether the socket gets packets for an address. One on [::] counts as dual-stack.
func (s Socket) Accepts(to netip.Addr) bool {
	own := s.Address.Addr()
	return own == to || own.IsUnspecified() && (own.Is6() || to.Is4())
}

// Get returns the sockets of all containers of a pod. container is one that runs.
func Get(ctx context.Context, k kubernetes.Interface, pod *corev1.Pod, container string) (sockets []Socket, _ error) {
	options := &corev1.PodLogOptions{Container: container, TailLines: new(int64)} // Other kubelets then send nothing.
	body, err := k.CoreV1().Pods(pod.Namespace).GetLogs(pod.Name, options).Param(Parameter, "true").MaxRetries(0).Stream(ctx)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	if err = json.NewDecoder(io.LimitReader(body, maxResponseBytes)).Decode(&sockets); errors.Is(err, io.EOF) {
		err = fmt.Errorf("the kubelet of node %s does not report them", pod.Spec.NodeName)
	}
	return sockets, err
}
