//go:build conformance

package conformance

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/kubelet"
	"github.com/xebec-io/xebec/test/program"
)

// crew selects whether a cluster runs Xebec's or Kubernetes' controllers and scheduler.
type crew string

const (
	ours   crew = "Xebec"
	theirs crew = "Kubernetes"
)

const (
	nodes    = 3
	patience = 5 * time.Minute
)

// lastPort counts the allocated ports. No other process listens in this network namespace.
var lastPort atomic.Int32

func newPort() string { return fmt.Sprint(6000 + lastPort.Add(1)) }

// cluster runs until its test ends.
type cluster struct {
	kubernetes.Interface        // of the administrator
	admin                string // a kubeconfig file
	t                    *testing.T
	program, url         string
	dir, logs            string
	local                *bootstrap.Local
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, program: program.Xebec(t), dir: t.TempDir(), logs: filepath.Join(peer("logs"), t.Name())}
	c.must(os.RemoveAll(c.logs))
	c.must(os.MkdirAll(c.logs, 0o755))
	return c
}

// start returns a cluster with one master and hollow nodes.
func start(t *testing.T, crew crew) *cluster {
	c := newCluster(t)
	// Use a separate file system, so that unmounting it also removes the volumes that kubelets
	// leave mounted.
	c.must(syscall.Mount("tmpfs", c.dir, "tmpfs", 0, ""))
	t.Cleanup(func() { c.must(syscall.Unmount(c.dir, syscall.MNT_DETACH)) })

	c.startMaster(crew)
	if crew == theirs {
		c.startTheirs()
	}
	address := c.local.Address
	for i := range nodes {
		address = address.Next()
		c.startNode(fmt.Sprintf("node-%d", i+1), address)
	}
	c.await("nodes that take pods", func(ctx context.Context) error {
		list, err := c.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, n := range list.Items {
			if n.Spec.PodCIDR == "" || len(n.Spec.Taints) > 0 {
				return fmt.Errorf("%s: %v", n.Name, n.Spec)
			}
		}
		if len(list.Items) < nodes {
			return fmt.Errorf("there are %d", len(list.Items))
		}
		return nil
	})
	return c
}

func (c *cluster) startMaster(crew crew) {
	var err error
	c.local, err = bootstrap.NewLocal(c.t.Context(), c.dir)
	c.must(err)
	host, port, peerPort := c.local.Address.String(), newPort(), newPort()
	c.url = "https://" + net.JoinHostPort(host, port)
	c.run(c.program, "server", "--name=master", "--data-dir="+c.t.TempDir(), "--cert-dir="+c.local.CertDir, "--advertise-address="+host,
		"--secure-port="+port, "--peer-port="+peerPort, "--client-port="+newPort(), "--initial-cluster=master=https://"+host+":"+peerPort,
		"--etcd-compaction-interval=1m", // a test waits for two of them
		fmt.Sprint("--disable-controllers=", crew == theirs), fmt.Sprint("--disable-scheduler=", crew == theirs))
	c.admin = c.kubeconfig("admin", authn.Masters)
	c.Interface = c.client(c.admin)
	c.await("the master", func(ctx context.Context) error {
		_, err := c.CoreV1().Services("default").Get(ctx, "kubernetes", metav1.GetOptions{})
		return err
	})
}

// startTheirs runs Kubernetes' programs as the users that they are in Kubernetes.
func (c *cluster) startTheirs() {
	file := func(name string) string { return filepath.Join(c.local.CertDir, name) }
	common := func(user string) []string {
		return []string{
			"--kubeconfig=" + c.kubeconfig(user), "--secure-port=0", "--kube-api-qps=200", "--kube-api-burst=400",
			"--leader-elect-lease-duration=10m", "--leader-elect-renew-deadline=5m", // a busy machine must not end them
		}
	}
	c.run(peer("kube-scheduler"), common("system:kube-scheduler")...)
	c.run(peer("kube-controller-manager"), append(common("system:kube-controller-manager"),
		"--use-service-account-credentials", // each controller has only the rights of its default role
		"--allocate-node-cidrs", "--cluster-cidr="+bootstrap.PodRange.String(), "--flex-volume-plugin-dir="+c.t.TempDir(),
		"--root-ca-file="+file("ca.crt"), "--service-account-private-key-file="+file("service-account.key"),
		"--cluster-signing-cert-file="+file("ca.crt"), "--cluster-signing-key-file="+file("ca.key"))...)
}

func (c *cluster) startNode(name string, address netip.Addr) {
	socket := filepath.Join(c.dir, name+".sock")
	listener, err := net.Listen("unix", socket)
	c.must(err)
	hollow, server := newHollow(), grpc.NewServer()
	cri.RegisterRuntimeServiceServer(server, hollow)
	cri.RegisterImageServiceServer(server, everyImage{})
	c.keep(name+"'s runtime", func(ctx context.Context) error {
		context.AfterFunc(ctx, server.Stop)
		return server.Serve(listener)
	})
	k, err := kubelet.New(kubelet.Config{
		Client: c.client(c.kubeconfig("system:node:"+name, authn.Nodes)), NodeName: name, Addresses: []netip.Addr{address},
		RuntimeEndpoint: socket, RootDir: filepath.Join(c.dir, name), ConfigureNetwork: hollow.configure,
		Version: release.Kubernetes, Logger: slog.New(slog.NewTextHandler(c.log(name), nil)),
	})
	c.must(err)
	c.keep(name, k.Run)
}

// kubeconfig writes one for a user and returns its path.
func (c *cluster) kubeconfig(user string, groups ...string) string {
	config, err := c.local.Kubeconfig(c.url, pki.Subject{User: user, Groups: groups})
	c.must(err)
	path := filepath.Join(c.dir, user+".conf")
	c.must(clientcmd.WriteToFile(*config, path))
	return path
}

func (c *cluster) client(kubeconfig string) kubernetes.Interface {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	c.must(err)
	config.QPS = -1
	client, err := kubernetes.NewForConfig(config)
	c.must(err)
	return client
}

// command is a program that finds this cluster, and nothing of the user's.
func (c *cluster) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.t.Context(), program, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.dir, "KUBECONFIG=" + c.admin}
	return cmd
}

// run starts a program that has to run as long as the test.
func (c *cluster) run(program string, args ...string) {
	cmd, log := c.command(program, args...), c.log(filepath.Base(program))
	cmd.Stdout, cmd.Stderr = log, log
	c.must(cmd.Start())
	c.keep(program, func(context.Context) error { return cmd.Wait() })
}

// keep runs a part of the cluster. The test fails if that ends before it.
func (c *cluster) keep(name string, part func(context.Context) error) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := part(c.t.Context()); c.t.Context().Err() == nil {
			c.t.Errorf("%s has ended (%v), see %s", name, err, c.logs)
		}
	}()
	c.t.Cleanup(func() { <-ended })
}

func (c *cluster) log(name string) *os.File {
	file, err := os.Create(filepath.Join(c.logs, name+".log"))
	c.must(err)
	c.t.Cleanup(func() { file.Close() })
	return file
}

// await waits until check has no error.
func (c *cluster) await(what string, check func(context.Context) error) {
	c.t.Helper()
	var last error
	err := wait.PollUntilContextTimeout(c.t.Context(), 100*time.Millisecond, patience, true, func(context.Context) (bool, error) {
		last = check(c.t.Context())
		return last == nil || c.t.Failed(), nil
	})
	if err != nil || last != nil {
		c.t.Fatalf("wait for %s: %v", what, last)
	}
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
