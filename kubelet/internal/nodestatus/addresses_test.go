package nodestatus

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
)

func ips(texts ...string) (list []netip.Addr) {
	for _, text := range texts {
		list = append(list, netip.MustParseAddr(text))
	}
	return list
}

// history is one Node object across restarts of its kubelet.
type history struct {
	*testing.T
	client *fake.Clientset
}

// start registers the node, writes its status, and checks the addresses in it.
func (h history) start(c Config, want string) *corev1.Node {
	h.Helper()
	c.Client, c.Name, c.Logger = h.client, "n1", slog.New(slog.DiscardHandler)
	c.Status = func(context.Context, *corev1.NodeStatus) error { return nil }
	n := New(c)
	if err := n.register(h.Context()); err != nil {
		h.Fatal(err)
	}
	if err := n.Flush(h.Context()); err != nil {
		h.Fatal(err)
	}
	object := h.get()
	if got := strings.Trim(fmt.Sprint(object.Status.Addresses), "[]"); got != want {
		h.Errorf("the addresses are %s, want %s", got, want)
	}
	return object
}

func (h history) get() *corev1.Node {
	h.Helper()
	object, err := h.client.CoreV1().Nodes().Get(h.Context(), "n1", metav1.GetOptions{})
	if err != nil {
		h.Fatal(err)
	}
	return object
}

func (h history) change(change func(*corev1.Node)) {
	h.Helper()
	object := h.get()
	change(object)
	if _, err := h.client.CoreV1().Nodes().Update(h.Context(), object, metav1.UpdateOptions{}); err != nil {
		h.Fatal(err)
	}
}

func TestOwnExternalAddressesFollowTheSettingsAndOthersStay(t *testing.T) {
	h := history{t, fake.NewSimpleClientset()}
	h.start(Config{Addresses: ips("10.0.0.1"), ExternalAddresses: ips("192.0.2.1")}, "{InternalIP 10.0.0.1} {ExternalIP 192.0.2.1} {Hostname n1}")
	h.change(func(n *corev1.Node) {
		n.Status.Addresses = append(n.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeExternalIP, Address: "192.0.2.9"})
	})
	h.start(Config{Addresses: ips("10.0.0.1"), ExternalAddresses: ips("192.0.2.2", "2001:db8::2")},
		"{InternalIP 10.0.0.1} {ExternalIP 192.0.2.2} {ExternalIP 2001:db8::2} {Hostname n1} {ExternalIP 192.0.2.9}")
	object := h.start(Config{Addresses: ips("10.0.0.2")}, "{InternalIP 10.0.0.2} {Hostname n1} {ExternalIP 192.0.2.9}")
	if len(object.Annotations) != 1 || len(object.Spec.Taints) > 0 {
		t.Errorf("annotations %v, taints %v", object.Annotations, object.Spec.Taints)
	}
}

func TestCloudControllerOwnsTheAddresses(t *testing.T) {
	h, c := history{t, fake.NewSimpleClientset()}, Config{Addresses: ips("192.0.2.1"), CloudController: true, ProviderID: "cloud://1"}
	object := h.start(c, "{InternalIP 192.0.2.1} {Hostname n1}")
	if s := object.Spec; len(s.Taints) != 1 || s.Taints[0].Key != nodeaddress.Uninitialized || s.ProviderID != "cloud://1" || object.Annotations[nodeaddress.Annotation] != "192.0.2.1" {
		t.Errorf("the new object: %v", object)
	}

	h.change(func(n *corev1.Node) {
		n.Spec.Taints = nil
		n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeExternalIP, Address: "192.0.2.1"}, {Type: corev1.NodeHostName, Address: "vm-1"}}
	})
	c.ProviderID = "cloud://2"
	if s := h.start(c, "{ExternalIP 192.0.2.1} {Hostname vm-1}").Spec; len(s.Taints) > 0 || s.ProviderID != "cloud://1" {
		t.Errorf("after a restart: %v", s)
	}

	// The cluster must reach a node at its new address before the cloud controller notices it.
	c.Addresses = ips("192.0.2.2")
	h.start(c, "{InternalIP 192.0.2.2} {Hostname n1} {ExternalIP 192.0.2.1}")

	c.CloudController = false
	if object := h.start(c, "{InternalIP 192.0.2.2} {Hostname n1}"); metav1.HasAnnotation(object.ObjectMeta, nodeaddress.Annotation) {
		t.Errorf("without a controller: %v", object.Annotations)
	}
}

func TestBehindNAT(t *testing.T) {
	h, c := history{t, fake.NewClientset()}, Config{Addresses: ips("192.168.1.10"), BehindNAT: true}
	h.start(c, "{Hostname n1}")
	h.change(func(n *corev1.Node) { n.Spec.PodCIDRs = []string{"10.244.3.0/24", "fd00:10:244:3::/64"} })
	if !nodeaddress.BehindNAT(h.start(c, "{InternalIP 10.244.3.1} {InternalIP fd00:10:244:3::1} {Hostname n1}")) {
		t.Error("the others do not see that the node is behind a NAT")
	}
	c.BehindNAT = false
	if nodeaddress.BehindNAT(h.start(c, "{InternalIP 192.168.1.10} {Hostname n1}")) {
		t.Error("the node still counts as behind a NAT")
	}
}

func TestChangedProviderIDIsReported(t *testing.T) {
	for _, c := range []struct {
		flag, object string
		reported     bool
	}{{"a", "b", true}, {"a", "a", false}, {"", "b", false}, {"a", "", false}} {
		n := New(Config{ProviderID: c.flag})
		n.object.Store(&corev1.Node{Spec: corev1.NodeSpec{ProviderID: c.object}})
		if err := n.CheckProviderID(); (err != nil) != c.reported {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
