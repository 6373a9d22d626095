package hosts

import (
	"context"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/oci/ociimage"
	"github.com/xebec-io/xebec/internal/testing/registrytest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var (
	masters = flag.Int("hosts.masters", 3, "number of masters: 3 or 5")
	nodes   = flag.Int("hosts.nodes", 1, "number of further nodes")
	outage  = flag.Duration("hosts.outage", 0, "how long killed masters stay down; more than 40s would expose nodes that lose their leases")
)

// The life of a cluster, from init to reset.
func TestCluster(t *testing.T) {
	s := hosttest.NewSite(t)
	registry := serveRegistry(s)
	for range *masters + *nodes {
		s.AddHost().Run("mkdir /etc/xebec; printf 'insecure-registry: [" + registry + "]\\r\\nnode-labels:\\r\\n  site: test\\r\\n' > /etc/xebec/config.yaml")
	}
	first, last := s.Hosts[0], s.Hosts[len(s.Hosts)-1]
	pristine := map[*hosttest.Host]string{first: state(first), last: state(last)}

	start := time.Now()
	out := first.Run(fmt.Sprintf("xebec init --tls-san cluster.example.com --api-address %s --load-balancer-addresses %s-%s", apiAddress(s), spare(s, 1), spare(s, 9)),
		"There is no systemd", "xebec join "+apiAddress(s).String())
	t.Log(out)
	asMaster, asNode := s.JoinLines(out)
	t.Log(s.Hosts[1].Run(asMaster, "Standby: "+s.Hosts[1].Name, "tolerates no failure", "Add 1 master to tolerate 1 failure"))
	var joins sync.WaitGroup
	for i, h := range s.Hosts[2:] {
		line := asNode + " --external-address " + fmt.Sprint("192.0.2.", i+1)
		if i+2 < *masters {
			line = asMaster
		}
		joins.Go(func() {
			if _, err := h.Try(line); err != nil {
				t.Error(err)
			}
		})
	}
	joins.Wait()
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%d hosts were Ready %s after init began", len(s.Hosts), time.Since(start).Round(100*time.Millisecond))
	healthy := fmt.Sprintf("%d voters, quorum %d, %[1]d healthy", *masters, *masters/2+1)
	first.Shows("xebec status", healthy)
	t.Log(s.Hosts[1].Run("xebec status"))
	first.Shows("xebec status", "API address "+apiAddress(s).String()+": held by "+s.Bridge.Name)
	s.Hosts[1].Run("xebec member list", healthy)
	if n := strings.Count(first.Run("xebec kubectl get nodes -l site=test"), " Ready "); n != len(s.Hosts) {
		t.Errorf("%d nodes are Ready with the label from config.yaml", n)
	}
	first.Shows("xebec kubectl -n kube-system get deployment coredns", "2/2")
	first.Run("xebec kubectl label node " + first.Name + " node-role.kubernetes.io/control-plane-")
	first.Shows("echo roles=$(xebec kubectl get nodes | grep -c control-plane).", fmt.Sprint("roles=", *masters, "."))
	first.Run("xebec kubectl get node -o wide "+last.Name, fmt.Sprint("192.0.2.", len(s.Hosts)-2))
	const closeWait = "grep -x %d /proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait"
	last.Run(fmt.Sprintf(closeWait, 3600))

	s.Hosts[1].Run("xebec kubectl --tls-server-name cluster.example.com get nodes") // inherited

	stranger := s.AddHost()
	stranger.Fails(asNode+" --master", "admits only nodes")
	stranger.Fails(asNode+" --name "+last.Name, last.Name)
	stranger.Fails("xebec init --api-address "+last.Address.String(), "is in use by the host with the MAC address")
	stranger.Fails("xebec init --load-balancer-addresses 10.96.0.0/24", "overlaps")
	stranger.Run("test ! -e /var/lib/xebec")
	last.Fails("xebec init", "already set up as node")

	first.Run(fmt.Sprintf(`xebec kubectl create secret docker-registry pull --docker-server %[1]s --docker-username user --docker-password secret
		until xebec kubectl run web --image %[1]s/web:v1 --overrides '{"spec":{"nodeName":"%[2]s","imagePullSecrets":[{"name":"pull"}]}}' -- hello; do sleep 1; done
		xebec kubectl create service nodeport web --tcp 80:8080 --node-port 30080 && xebec kubectl label pod web app=web`, registry, last.Name))
	first.Run("xebec kubectl expose pod web --name balanced --type LoadBalancer --port 8080 --load-balancer-ip " + spare(s, 9).String())
	for _, address := range []string{first.Address.String() + ":30080", spare(s, 9).String() + ":8080"} {
		s.Eventually("reach the application at "+address, func() error {
			response, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + address)
			if err == nil {
				response.Body.Close()
			}
			return err
		})
	}

	pullsByCertsDir(first, last, registry)
	importImages(first, last)

	workstation := access.Target{Kubeconfig: filepath.Join(s.Dir, "cluster.conf")}
	s.Must(os.WriteFile(workstation.Kubeconfig, []byte(first.Run("xebec kubeconfig", "https://"+apiAddress(s).String())), 0o600))
	killMasters(s, workstation, healthy)

	first.Run("xebec kubectl cordon "+last.Name+" && xebec status", "Ready,SchedulingDisabled")
	first.Fails("xebec remove "+last.Name+" < /dev/null", "not confirmed")
	first.Fails("xebec remove --yes "+last.Name, "default/web")
	first.Run("xebec remove --yes --force " + last.Name)
	t.Log(s.Hosts[1].Run("xebec remove --yes "+first.Name, "Afterwards: "+fmt.Sprint(*masters-1, " voters")))
	if out := s.Hosts[1].Run("xebec status"); strings.Contains(out, first.Name) || strings.Contains(out, last.Name) {
		t.Errorf("removed hosts are listed:\n%s", out)
	}
	for h, before := range pristine {
		h.Run("xebec reset --yes && " + fmt.Sprintf(closeWait, 60))
		if after := state(h); after != before {
			t.Errorf("%s before init or join:\n%s\nafter reset:\n%s", h.Name, before, after)
		}
	}
	first.Run(s.Hosts[1].Run("xebec token create --master | grep 'xebec join'"), healthy)
	getsImportedImages(s.Hosts[1], first)
}

// serveRegistry serves the program as the image web:v1, and small:1, in a registry that needs a password.
func serveRegistry(s *hosttest.Site) (address string) {
	registry := registrytest.New(s.TB, ociimage.Image{Names: []string{"example.com/web:v1"}, Program: s.Xebec, Path: "/web"}, smallImage(s, "/pulled", "example.com/small:1"))
	registry.User, registry.Password = "user", "secret"
	l, err := net.Listen("tcp", s.Bridge.Address.Addr().String()+":0")
	s.Must(err)
	server := &http.Server{Handler: registry}
	go server.Serve(l)
	s.Cleanup(func() { server.Close() })
	return l.Addr().String()
}

// killMasters takes as many masters down as the cluster tolerates, each in turn, while a workstation
// writes. The hosts' nodes keep running.
func killMasters(s *hosttest.Site, workstation access.Target, healthy string) {
	load := startLoad(s.Context(), workstation)
	for i := range *masters {
		var down []*hosttest.Host
		for j := range *masters / 2 {
			h := s.Hosts[(i+j)%*masters]
			h.Run(`kill -KILL -$(cut -d' ' -f1 /var/lib/xebec/services/xebec-master/pid)`)
			down = append(down, h)
		}
		before, since := len(load.acknowledged()), time.Now()
		s.Eventually("write without "+down[0].Name, func() error {
			if n := len(load.acknowledged()) - before; n < 20 || time.Since(since) < *outage {
				return fmt.Errorf("%d writes", n)
			}
			return nil
		})
		awaitAPIAddress(s, workstation)
		down[0].Run("xebec status", "unreachable")
		if out, err := exec.Command(s.Xebec, "kubectl", "--kubeconfig", workstation.Kubeconfig, "get", "nodes").CombinedOutput(); err != nil {
			s.Errorf("kubectl on the workstation without %s: %v\n%s", down[0].Name, err, out)
		}
		for _, h := range down {
			h.Run("xebec start")
		}
		down[0].Shows("xebec status", healthy)
	}
	load.stop()

	cluster, err := workstation.Connect(s.Context())
	s.Must(err)
	list, err := cluster.Client.CoreV1().ConfigMaps("default").List(s.Context(), metav1.ListOptions{})
	s.Must(err)
	stored := map[string]bool{}
	for _, c := range list.Items {
		stored[c.Name] = true
	}
	for _, name := range load.acknowledged() {
		if !stored[name] {
			s.Errorf("the acknowledged write %s is lost", name)
		}
	}
	s.Logf("%d acknowledged writes", len(load.acknowledged()))
	events, err := cluster.Client.CoreV1().Events("").List(s.Context(), metav1.ListOptions{FieldSelector: "reason=NodeNotReady"})
	s.Must(err)
	for _, e := range events.Items {
		s.Errorf("%s: %s", e.InvolvedObject.Name, e.Message)
	}
}

type load struct {
	stop  func()
	mu    sync.Mutex
	names []string
}

func startLoad(ctx context.Context, workstation access.Target) *load {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	var running sync.WaitGroup
	l := &load{stop: func() { cancel(); running.Wait() }}
	running.Go(func() {
		for ctx.Err() == nil {
			cluster, err := workstation.Connect(ctx)
			for wait.For(ctx, 10*time.Millisecond) && err == nil {
				c := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "load-"}}
				if c, err = cluster.Client.CoreV1().ConfigMaps("default").Create(ctx, c, metav1.CreateOptions{}); err == nil {
					l.mu.Lock()
					l.names = append(l.names, c.Name)
					l.mu.Unlock()
				}
			}
		}
	})
	return l
}

func (l *load) acknowledged() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.names
}
