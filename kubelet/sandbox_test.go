package kubelet

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/linux/cgroup"
)

func testKubelet(t *testing.T) *Kubelet {
	t.Helper()
	k := &Kubelet{Config: Config{
		NodeName: "n1", ClusterDomain: "cluster.local", ClusterDNS: []netip.Addr{netip.MustParseAddr("10.96.0.10")},
		RootDir: t.TempDir(), CgroupParent: "/xebec/n1",
	}}
	if err := k.initResources(cgroup.At(t.TempDir())); err != nil {
		t.Fatal(err)
	}
	k.metrics = newMetrics(k)
	k.node = newNode(k)
	if err := errors.Join(k.loadDevices(), k.loadVolumes()); err != nil {
		t.Fatal(err)
	}
	return k
}

func parsePod(t *testing.T, text string) *corev1.Pod {
	t.Helper()
	pod := &corev1.Pod{}
	if err := yaml.UnmarshalStrict([]byte(text), pod); err != nil {
		t.Fatal(err)
	}
	pod.Name, pod.Namespace, pod.UID = "web-0", "shop", "u1"
	return pod
}

func TestParseResolvConf(t *testing.T) {
	c, err := parseResolvConf(strings.NewReader("# comment\nnameserver 1.1.1.1\nnameserver 2.2.2.2\nsearch old\nsearch a b\noptions edns0\n"))
	if got := fmt.Sprint(c.Servers, c.Searches, c.Options, err); got != "[1.1.1.1 2.2.2.2] [a b] [edns0] <nil>" {
		t.Error(got)
	}
}

func TestDNS(t *testing.T) {
	k := testKubelet(t)
	for _, tc := range []struct{ name, spec, servers, firstSearch, options string }{
		{"the cluster's names come first", `{dnsPolicy: ClusterFirst}`, "10.96.0.10", "shop.svc.cluster.local", "ndots:5"},
		{"also on the node's network if the pod says so", `{hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet}`, "10.96.0.10", "shop.svc.cluster.local", "ndots:5"},
		{"only what the pod says", `{dnsPolicy: None, dnsConfig: {nameservers: [1.1.1.1], searches: [a.b], options: [{name: ndots, value: "2"}]}}`, "1.1.1.1", "a.b", "ndots:2"},
		{"the pod's options replace others", `{dnsPolicy: ClusterFirst, dnsConfig: {options: [{name: ndots, value: "1"}, {name: edns0}]}}`,
			"10.96.0.10", "shop.svc.cluster.local", "ndots:1 edns0"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c, err := k.dns(parsePod(t, "spec: "+tc.spec))
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(c.Servers, " "); got != tc.servers {
				t.Errorf("servers %s, want %s", got, tc.servers)
			}
			if len(c.Searches) == 0 || c.Searches[0] != tc.firstSearch {
				t.Errorf("searches %v, want %s first", c.Searches, tc.firstSearch)
			}
			if got := strings.Join(c.Options, " "); got != tc.options {
				t.Errorf("options %s, want %s", got, tc.options)
			}
		})
	}
}

func TestHosts(t *testing.T) {
	k := testKubelet(t)
	for name, tc := range map[string]struct{ spec, want string }{
		"a pod":               {`{}`, "10.244.0.5\tweb-0\n"},
		"a pod with a domain": {`{subdomain: web}`, "10.244.0.5\tweb-0.web.shop.svc.cluster.local\tweb-0\n"},
		"aliases":             {`{hostAliases: [{ip: 1.2.3.4, hostnames: [a, b]}]}`, "1.2.3.4\ta\tb\n"},
	} {
		path, err := k.writeHosts(parsePod(t, "spec: "+tc.spec), []string{"10.244.0.5"})
		if err != nil {
			t.Fatal(err)
		}
		if text, err := os.ReadFile(path); err != nil || !strings.Contains(string(text), tc.want) {
			t.Errorf("%s: %s, %v; want a line %q", name, text, err, tc.want)
		}
	}
}

func TestSandboxOnTheNodesNetworkHasNoNameOfItsOwn(t *testing.T) {
	k := testKubelet(t)
	for spec, want := range map[string]string{`{}`: "web-0", `{hostname: db}`: "db", `{hostNetwork: true}`: ""} {
		c, err := k.sandboxConfig(parsePod(t, "spec: "+spec), 0)
		if err != nil || c.Hostname != want {
			t.Errorf("%s: host name %q, %v; want %q", spec, c.GetHostname(), err, want)
		}
	}
}

func TestContainerSecurity(t *testing.T) {
	root, named, numbered := &cri.Image{}, &cri.Image{Username: "app"}, &cri.Image{Uid: &cri.Int64Value{Value: 7}}
	for _, tc := range []struct {
		name, pod, container string
		image                *cri.Image
		want                 string // user or part of the error
	}{
		{"the image's user", `{}`, `{}`, numbered, "7"},
		{"the pod's", `{runAsUser: 5}`, `{}`, numbered, "5"},
		{"the container's", `{runAsUser: 5}`, `{runAsUser: 6}`, numbered, "6"},
		{"no root allowed, by the image", `{runAsNonRoot: true}`, `{}`, root, "image will run as root"},
		{"no root allowed, by number", `{runAsNonRoot: true, runAsUser: 0}`, `{}`, numbered, "breaks non-root policy"},
		{"no root allowed, a name proves nothing", `{runAsNonRoot: true}`, `{}`, named, "cannot verify"},
		{"the container allows it", `{runAsNonRoot: true}`, `{runAsNonRoot: false, runAsUser: 0}`, root, "0"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			pod := parsePod(t, "spec: {securityContext: "+tc.pod+", containers: [{name: a, securityContext: "+tc.container+"}]}")
			s, err := testKubelet(t).containerSecurity(pod, &pod.Spec.Containers[0], tc.image)
			got := fmt.Sprint(s.GetRunAsUser().GetValue())
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, tc.want) {
				t.Errorf("got %s, want %s", got, tc.want)
			}
		})
	}
}
