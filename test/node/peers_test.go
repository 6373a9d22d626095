package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
	"github.com/xebec-io/xebec/test/program"
)

// site is a master and a containerd, which Xebec's node and Kubernetes' use in turn.
type site struct {
	*testing.B
	kubernetes.Interface
	xebec, dir, socket string
	local              *bootstrap.Local
	machine            *machine
}

// system is the processes of a node, by name.
type system struct {
	name     string
	runtime  string // containerd's default handler
	commands map[string][]string
}

func newSite(b *testing.B) *site {
	s := &site{B: b, xebec: program.Xebec(b)}
	s.coverHost()
	m := newMachine(b, "/etc/cni/net.d")
	s.machine, s.dir, s.socket = m, m.dir, m.runtime.Socket()

	master := s.openServers()
	b.Cleanup(func() {
		if b.Failed() {
			fmt.Fprintf(b.Output(), "the master's output:\n%s\n", master.Output(""))
		}
		s.must(master.Close())
	})
	var err error
	s.local, err = bootstrap.NewLocal(b.Context(), filepath.Join(master.Folder(), "certificates"))
	s.must(err)
	address := s.local.Address.String()
	// Packets for a Service that has no rules yet end at this link.
	s.shell("ip link add host up type veth peer sink; ip link set sink up; ip address add " + address + "/24 dev host; ip route add default dev host")
	s.must(master.Start("master", []string{
		s.xebec, "server", "--name", "master", "--data-dir", filepath.Join(master.Folder(), "data"), "--cert-dir", s.local.CertDir,
		"--advertise-address", address, "--cluster-cidr", podRange, "--initial-cluster", "master=https://" + address + ":2380",
	}))
	config, err := clientcmd.BuildConfigFromFlags("", s.issue("admin", pki.Subject{User: "admin", Groups: []string{authn.Masters}}))
	s.must(err)
	config.QPS = -1
	s.Interface, err = kubernetes.NewForConfig(config)
	s.must(err)
	waitFor(b, "the master is ready", func() (bool, error) {
		s.must(master.Ended())
		err := s.Discovery().RESTClient().Get().AbsPath("/api/v1/namespaces/default/serviceaccounts/default").Do(b.Context()).Error()
		return err == nil, err
	})
	// Pods get a variable for each Service of their own namespace.
	_, err = s.CoreV1().Namespaces().Create(b.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "services"}}, metav1.CreateOptions{})
	s.must(err)
	return s
}

const podRange = "10.244.0.0/16"

// systems returns Xebec's node, and a kubelet with a kube-proxy. Their rate limits are lifted, since
// those would be all that is measured.
func (s *site) systems(peers string) []system {
	address, cgroup := s.local.Address.String(), os.Getenv(insideVariable)
	asNode := s.issue("kubelet", pki.Subject{User: identity.KubeletPrefix + nodeName, Groups: []string{authn.Nodes}, IPs: []net.IP{s.local.Address.AsSlice()}})
	s.issue("proxy", pki.Subject{User: identity.ProxyPrefix + nodeName, Groups: []string{identity.Proxies}})
	kubelet := s.write("kubelet.yaml", fmt.Appendf(nil, `---
{kind: KubeletConfiguration, apiVersion: kubelet.config.k8s.io/v1beta1,
  containerRuntimeEndpoint: "unix://%s", cgroupRoot: %s, failCgroupV1: false, failSwapOn: false, kubeAPIQPS: 10000, kubeAPIBurst: 10000,
  oomScoreAdj: 0, evictionHard: {nodefs.available: 1Mi}, imageGCHighThresholdPercent: 100}`, s.socket, cgroup))
	proxy := s.write("kube-proxy.yaml", fmt.Appendf(nil, `---
{kind: KubeProxyConfiguration, apiVersion: kubeproxy.config.k8s.io/v1alpha1,
  mode: nftables, nftables: {minSyncPeriod: 1ms}, clusterCIDR: %s, conntrack: {maxPerCore: 0}, oomScoreAdj: 0, hostnameOverride: %s,
  clientConnection: {kubeconfig: %s, qps: 10000, burst: 10000}}`, podRange, nodeName, filepath.Join(s.dir, "admin.conf")))
	return []system{
		{"xebec", s.machine.runtime.Default, map[string][]string{"node": {
			s.xebec, "node", "--name", nodeName, "--node-ip", address, "--masters", address + ":6443", "--balancer-address", "127.0.0.1:6444",
			"--data-dir", filepath.Join(s.dir, "xebec"), "--cert-dir", s.dir, "--runtime-dir", runtimeDir(), "--container-runtime-endpoint", s.socket,
			"--cluster-cidr", podRange, "--service-cluster-ip-range", bootstrap.ServiceRange.String(), "--cgroup-parent", cgroup,
			"--eviction-hard", "nodefs.available<1Mi", "--image-gc-high-threshold", "100",
		}}},
		{"kubernetes", "runc", map[string][]string{
			"kubelet": {
				filepath.Join(peers, "kubelet"), "--config", kubelet, "--kubeconfig", asNode, "--hostname-override", nodeName, "--node-ip", address,
				"--root-dir", filepath.Join(s.dir, "kubernetes"),
			},
			"kube-proxy": {filepath.Join(peers, "kube-proxy"), "--config", proxy},
		}},
	}
}

// coverHost hides the parts of the host that a node writes to, for this mount namespace.
func (s *site) coverHost() {
	for _, path := range []string{"/opt", "/var/lib", "/var/log"} {
		s.must(unix.Mount("tmpfs", path, "tmpfs", 0, ""))
	}
	s.shell("mkdir /run/etc /run/etc-work; mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/etc-work etc /etc; rm -rf /etc/cni")
	// A stock kubelet sets these for the whole machine, unless it finds them set.
	for name, value := range map[string]string{
		"vm/overcommit_memory": "1", "vm/panic_on_oom": "0", "kernel/panic": "10", "kernel/panic_on_oops": "1",
		"kernel/keys/root_maxkeys": "1000000", "kernel/keys/root_maxbytes": "25000000",
	} {
		s.shell(fmt.Sprintf("echo %s >/run/%s; mount --bind /run/%[2]s /proc/sys/%s", value, filepath.Base(name), name))
	}
}

// run starts a system's node, calls measure, and removes the node's processes and packet rules.
// The context ends if one of these processes does.
func (s *site) run(of system, measure func(context.Context, *bench.Servers)) {
	s.machine.stopRuntime(s)
	s.machine.runtime.Default = of.runtime
	s.machine.startRuntime(s)
	node := s.openServers()
	defer func() {
		if s.Failed() {
			fmt.Fprintf(s.Output(), "the node's output:\n%s\n", node.Output(""))
		}
		s.must(node.Close())
		s.shell("nft flush ruleset")
	}()
	for name, command := range of.commands {
		s.must(node.Start(name, command))
	}
	ctx, cancel := context.WithCancel(s.Context())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		for wait.For(ctx, time.Second) {
			if node.Ended() != nil {
				cancel()
			}
		}
	})
	measure(ctx, node)
}

// removeSandboxes removes what a stock kubelet leaves to its next garbage collection.
func (s *site) removeSandboxes() {
	conn, err := grpc.NewClient("unix://"+s.socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.must(err)
	defer conn.Close()
	runtime := cri.NewRuntimeServiceClient(conn)
	waitFor(s, "the sandboxes are gone", func() (bool, error) {
		list, err := runtime.ListPodSandbox(s.Context(), &cri.ListPodSandboxRequest{})
		for _, sandbox := range list.GetItems() {
			_, err = runtime.RemovePodSandbox(s.Context(), &cri.RemovePodSandboxRequest{PodSandboxId: sandbox.Id})
		}
		return err == nil && len(list.Items) == 0, err
	})
}

// issue writes a user's certificate and key, and returns the path of a kubeconfig with them.
func (s *site) issue(name string, user pki.Subject) string {
	config, err := s.local.Kubeconfig("https://"+netip.AddrPortFrom(s.local.Address, 6443).String(), user)
	s.must(err)
	current := config.Contexts[config.CurrentContext]
	s.write("ca.crt", config.Clusters[current.Cluster].CertificateAuthorityData)
	s.write(name+".crt", config.AuthInfos[current.AuthInfo].ClientCertificateData)
	s.write(name+".key", config.AuthInfos[current.AuthInfo].ClientKeyData)
	text, err := clientcmd.Write(*config)
	s.must(err)
	return s.write(name+".conf", text)
}

func (s *site) openServers() *bench.Servers {
	servers, err := bench.OpenServers("/var/tmp")
	s.must(err)
	return servers
}

func (s *site) write(name string, content []byte) (path string) {
	path = filepath.Join(s.dir, name)
	s.must(os.WriteFile(path, content, 0o600))
	return path
}

func (s *site) shell(script string) {
	s.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "sh", "-ec", script).CombinedOutput(); err != nil {
		s.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}
