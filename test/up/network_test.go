package up

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

var familiesFlag = flag.String("up.families", "", "--ip-families of TestCluster; default: ipv4,ipv6 if this host has IPv6")

func clusterFamilies() string {
	if namespacetest.HasIPv6() {
		return cmp.Or(*familiesFlag, "ipv4,ipv6")
	}
	return cmp.Or(*familiesFlag, "ipv4")
}

// firstNode returns the primary address of node-1.
func (c *cluster) firstNode() netip.Addr {
	a := c.Subnet.Addr().As4()
	if strings.HasPrefix(clusterFamilies(), "ipv6") {
		return netip.MustParseAddr(fmt.Sprintf("fd00:%d:%d:%d::101", a[0], a[1], a[2]))
	}
	return c.Subnet.Host(101)
}

// Nodes and pods have an address of each family, and a Service of each is reached by its name.
func (c *cluster) testFamilies() {
	families, _ := dualstack.ParseFamilies(clusterFamilies())
	for _, fields := range []string{
		"nodes .spec.podCIDRs[*]", `nodes .status.addresses[?(@.type=="InternalIP")].address`,
		"pods .status.podIPs[*].ip", "pods .status.hostIPs[*].ip", "servicecidrs .spec.cidrs[*]",
	} {
		resource, path, _ := strings.Cut(fields, " ")
		var got []dualstack.Family
		for value := range strings.FieldsSeq(c.Kubectl("get", resource, "-o", "jsonpath={.items[0]"+path+"}")) {
			address, _, _ := strings.Cut(value, "/")
			got = append(got, dualstack.FamilyOf(netip.MustParseAddr(address)))
		}
		if !slices.Equal(got, families) {
			c.Errorf("%s has the families %v, want %v", fields, got, families)
		}
	}
	for _, f := range families {
		name := "web-" + strings.ToLower(string(f))
		c.Kubectl("expose", "deployment/web", "--name", name, "--port=80", "--target-port=8080", "--overrides", fmt.Sprintf(`{"spec":{"ipFamilies":[%q]}}`, f))
		c.Eventually("reach "+name+" by its name", func() error { return c.fetchInPod("node-1", "client", name+":80") })
	}
}

// A pod that is created right after its policy cannot open its first connection.
func (c *cluster) testPolicy() {
	var targets []string
	c.Eventually("a pod runs", func() error {
		pods, err := c.running()
		if err != nil || len(pods) == 0 {
			return errors.Join(err, errors.New("there is none"))
		}
		for _, ip := range pods[0].Status.PodIPs {
			targets = append(targets, net.JoinHostPort(ip.IP, "8080"))
		}
		return nil
	})
	c.Kubectl("create", "-f", "testdata/policy.yaml")
	if err := c.fetchInPod("node-2", "confined", targets...); err == nil || strings.Contains(err.Error(), "from pod") {
		c.Errorf("the confined pod has reached one of %v: %v", targets, err)
	}
	c.Eventually("another pod connects", func() error { return c.fetchInPod("node-2", "client", targets...) })
	c.Kubectl("delete", "-f", "testdata/policy.yaml")
}

// fetchInPod runs a pod with a container for each target (host:port), which sends it one request.
// The error has the logs of all containers.
func (c *cluster) fetchInPod(node, role string, targets ...string) error {
	c.Helper()
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{GenerateName: role + "-", Labels: map[string]string{"role": role}},
		Spec:       corev1.PodSpec{NodeName: node, RestartPolicy: corev1.RestartPolicyNever},
	}
	for i, target := range targets {
		pod.Spec.Containers = append(pod.Spec.Containers, corev1.Container{
			Name: fmt.Sprint("c", i), Image: release.Image(),
			Args: []string{"kubectl", "--server=http://" + target, "--request-timeout=3s", "get", "--raw=/"},
		})
	}
	pods := c.API.CoreV1().Pods("default")
	pod, err := pods.Create(c.Context(), pod, metav1.CreateOptions{})
	if err != nil {
		c.Fatal(err)
	}
	var phase corev1.PodPhase
	c.Eventually(pod.Name+" ends", func() error {
		now, err := pods.Get(c.Context(), pod.Name, metav1.GetOptions{})
		if phase = now.Status.Phase; err == nil && phase != corev1.PodSucceeded && phase != corev1.PodFailed {
			err = fmt.Errorf("its status is %+v", now.Status)
		}
		return err
	})
	if phase == corev1.PodFailed {
		return errors.New(c.Kubectl("logs", "--all-containers", pod.Name))
	}
	return nil
}
