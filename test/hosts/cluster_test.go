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

	"github.com/xebec-io/xebec/internal/access"
	"github.com/xebec-io/xebec/internal/ociimage"
	"github.com/xebec-io/xebec/internal/registrytest"
	"github.com/xebec-io/xebec/internal/wait"
)

var (
	masters = flag.Int("hosts.masters", 3, "number of masters: 3 or 5")
	nodes   = flag.Int("hosts.nodes", 1, "number of further nodes")
	outage  = flag.Duration("hosts.outage", 0, "how long killed masters stay down; more than 40s would expose nodes that lose their leases")
)

// The life of a cluster, from init to reset.
func TestCluster(t *testing.T) {
	s := newSite(t)
	registry := s.serveRegistry()
	for range *masters + *nodes {
		s.addHost().run("mkdir /etc/xebec; printf 'insecure-registry: [" + registry + "]\\r\\nnode-labels:\\r\\n  site: test\\r\\n' > /etc/xebec/config.yaml")
	}
	first, last := s.hosts[0], s.hosts[len(s.hosts)-1]
	pristine := map[*host]string{first: first.state(), last: last.state()}

	start := time.Now()
	out := first.run(fmt.Sprintf("xebec init --tls-san cluster.example.com --api-address %s --load-balancer-addresses %s-%s", s.apiAddress(), s.spare(1), s.spare(9)),
		"There is no systemd", "xebec join "+s.apiAddress().String())
	t.Log(out)
	asMaster, asNode := s.joinLines(out)
	t.Log(s.hosts[1].run(asMaster, "Standby: "+s.hosts[1].name, "tolerates no failure", "Add 1 master to tolerate 1 failure"))
	var joins sync.WaitGroup
	for i, h := range s.hosts[2:] {
		line := asNode
		if i+2 < *masters {
			line = asMaster
		}
		joins.Go(func() {
			if _, err := h.try(line); err != nil {
				t.Error(err)
			}
		})
	}
	joins.Wait()
	if t.Failed() {
		t.FailNow()
	}
	t.Logf("%d hosts were Ready %s after init began", len(s.hosts), time.Since(start).Round(100*time.Millisecond))
	healthy := fmt.Sprintf("%d voters, quorum %d, %[1]d healthy", *masters, *masters/2+1)
	first.shows("xebec status", healthy)
	t.Log(s.hosts[1].run("xebec status"))
	first.shows("xebec status", "API address "+s.apiAddress().String()+": held by "+s.bridge.Name)
	s.hosts[1].run("xebec member list", healthy)
	if n := strings.Count(first.run("xebec kubectl get nodes -l site=test"), " Ready "); n != len(s.hosts) {
		t.Errorf("%d nodes are Ready with the label from config.yaml", n)
	}
	first.shows("xebec kubectl -n kube-system get deployment coredns", "2/2")

	s.hosts[1].run("xebec kubectl --tls-server-name cluster.example.com get nodes") // inherited

	stranger := s.addHost()
	stranger.fails(asNode+" --master", "admits only nodes")
	stranger.fails(asNode+" --name "+last.name, last.name)
	stranger.fails("xebec init --api-address "+last.address.String(), "is in use by the host with the MAC address")
	stranger.fails("xebec init --load-balancer-addresses 10.96.0.0/24", "overlaps")
	stranger.run("test ! -e /var/lib/xebec")
	last.fails("xebec init", "already set up as node")

	first.run(fmt.Sprintf(`xebec kubectl create secret docker-registry pull --docker-server %[1]s --docker-username user --docker-password secret
		until xebec kubectl run web --image %[1]s/web:v1 --overrides '{"spec":{"nodeName":"%[2]s","imagePullSecrets":[{"name":"pull"}]}}' -- hello; do sleep 1; done
		xebec kubectl create service nodeport web --tcp 80:8080 --node-port 30080 && xebec kubectl label pod web app=web`, registry, last.name))
	first.run("xebec kubectl expose pod web --name balanced --type LoadBalancer --port 8080 --load-balancer-ip " + s.spare(9).String())
	for _, address := range []string{first.address.String() + ":30080", s.spare(9).String() + ":8080"} {
		s.eventually("reach the application at "+address, func() error {
			response, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + address)
			if err == nil {
				response.Body.Close()
			}
			return err
		})
	}

	workstation := access.Target{Kubeconfig: filepath.Join(s.dir, "cluster.conf")}
	s.must(os.WriteFile(workstation.Kubeconfig, []byte(first.run("xebec kubeconfig", "https://"+s.apiAddress().String())), 0o600))
	s.killMasters(workstation, healthy)

	first.run("xebec kubectl cordon "+last.name+" && xebec status", "Ready,SchedulingDisabled")
	first.fails("xebec remove "+last.name+" < /dev/null", "not confirmed")
	first.fails("xebec remove --yes "+last.name, "default/web")
	first.run("xebec remove --yes --force " + last.name)
	t.Log(s.hosts[1].run("xebec remove --yes "+first.name, "Afterwards: "+fmt.Sprint(*masters-1, " voters")))
	if out := s.hosts[1].run("xebec status"); strings.Contains(out, first.name) || strings.Contains(out, last.name) {
		t.Errorf("removed hosts are listed:\n%s", out)
	}
	for h, before := range pristine {
		h.run("xebec reset --yes")
		if after := h.state(); after != before {
			t.Errorf("%s before init or join:\n%s\nafter reset:\n%s", h.name, before, after)
		}
	}
	first.run(s.hosts[1].run("xebec token create --master | grep 'xebec join'"), healthy)
}

// serveRegistry serves the program as the image web:v1 of a registry that needs a password.
func (s *site) serveRegistry() (address string) {
	registry := registrytest.New(s.TB, ociimage.Image{Names: []string{"example.com/web:v1"}, Program: s.xebec, Path: "/web"})
	registry.User, registry.Password = "user", "secret"
	l, err := net.Listen("tcp", s.bridge.Address.Addr().String()+":0")
	s.must(err)
	server := &http.Server{Handler: registry}
	go server.Serve(l)
	s.Cleanup(func() { server.Close() })
	return l.Addr().String()
}

// killMasters takes as many masters down as the cluster tolerates, each in turn, while a workstation
// writes. The hosts' nodes keep running.
func (s *site) killMasters(workstation access.Target, healthy string) {
	load := startLoad(s.Context(), workstation)
	for i := range *masters {
		var down []*host
		for j := range *masters / 2 {
			h := s.hosts[(i+j)%*masters]
			h.run(`kill -KILL -$(cut -d' ' -f1 /var/lib/xebec/services/xebec-master/pid)`)
			down = append(down, h)
		}
		before, since := len(load.acknowledged()), time.Now()
		s.eventually("write without "+down[0].name, func() error {
			if n := len(load.acknowledged()) - before; n < 20 || time.Since(since) < *outage {
				return fmt.Errorf("%d writes", n)
			}
			return nil
		})
		s.awaitAPIAddress(workstation)
		down[0].run("xebec status", "unreachable")
		if out, err := exec.Command(s.xebec, "kubectl", "--kubeconfig", workstation.Kubeconfig, "get", "nodes").CombinedOutput(); err != nil {
			s.Errorf("kubectl on the workstation without %s: %v\n%s", down[0].name, err, out)
		}
		for _, h := range down {
			h.run("xebec start")
		}
		down[0].shows("xebec status", healthy)
	}
	load.stop()

	cluster, err := workstation.Connect(s.Context())
	s.must(err)
	list, err := cluster.Client.CoreV1().ConfigMaps("default").List(s.Context(), metav1.ListOptions{})
	s.must(err)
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
	s.must(err)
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
