package node

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/internal/wait"
)

var (
	peers   = flag.String("node.peers", "", "directory with a stock kubelet and kube-proxy; without it, only Xebec is measured")
	pairs   = flag.Int("node.pairs", 5, "how often each row of BenchmarkNode meets each system")
	rows    = flag.String("node.rows", "", "regular expression for the rows of BenchmarkNode to measure")
	results = flag.String("node.results", "", "directory in which BenchmarkNode saves its samples")
)

const endpointPort = 8080

type load func(context.Context) (bench.Outcome, error)

// BenchmarkNode measures a node beside a stock kubelet and kube-proxy, on the same master and the
// same containerd. It prints the table of package bench.
func BenchmarkNode(b *testing.B) {
	if skip != "" {
		b.Skip(skip)
	}
	s := newSite(b)
	systems := s.systems(*peers)
	if *peers == "" {
		systems = systems[:1]
	}
	s.listen()

	type row struct {
		name string
		load load
	}
	var samples []bench.Sample
	commit, _ := exec.Command("git", "describe", "--always", "--dirty").Output() // empty outside a checkout
	wanted, err := regexp.Compile(*rows)
	s.must(err)
	// Each run of a node first does the work once without measuring it, and so is known to be ready.
	measure := func(warmUp load, rows ...row) {
		if rows = slices.DeleteFunc(rows, func(r row) bool { return !wanted.MatchString(r.name) }); len(rows) == 0 {
			return
		}
		for pair := range *pairs {
			for _, system := range systems {
				s.run(system, func(ctx context.Context, node *bench.Servers) {
					_, err := warmUp(ctx)
					s.must(err)
					s.removePods()
					for _, r := range rows {
						sample, err := node.Measure(func() (bench.Outcome, error) { return r.load(ctx) })
						s.must(err)
						sample.Commit, sample.Pair, sample.Row, sample.Members, sample.System = strings.TrimSpace(string(commit)), pair+1, r.name, 1, system.name
						fmt.Println(sample)
						samples = append(samples, sample)
						s.removePods()
					}
				})
			}
		}
	}
	one, hundred := "node: start a pod", "node: start 100 pods"
	if *crunDir != "" {
		one, hundred = "node: start a pod, crun against runc", "node: start 100 pods, crun against runc"
	}
	measure(s.startPods(1, 1), row{one, s.startPods(9, 1)}, row{hundred, s.startPods(1, 100)})
	measure(s.addServices(1), row{"node: a new Service among few", s.addServices(9)})
	if many := (row{"node: a new Service among 10k", s.addServices(9)}); wanted.MatchString(many.name) {
		s.fillServices(10_000)
		measure(s.addServices(1), many)
	}

	s.must(bench.Table(os.Stdout, samples))
	if *results != "" {
		s.save(samples, filepath.Join(*results, time.Now().UTC().Format("2006-01-02T150405Z")+".jsonl"))
	}
}

// startPods creates pods in rounds. A latency is the time until all pods of a round are ready.
func (s *site) startPods(rounds, together int) load {
	return func(ctx context.Context) (bench.Outcome, error) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		pods := s.CoreV1().Pods("default")
		events, err := pods.Watch(ctx, metav1.ListOptions{})
		if err != nil {
			return bench.Outcome{}, err
		}
		defer events.Stop()
		outcome := bench.Outcome{Operations: rounds * together}
		for range rounds {
			begin, starting := time.Now(), map[string]bool{}
			for range together {
				pod, err := pods.Create(ctx, newPod(), metav1.CreateOptions{})
				if err != nil {
					return outcome, err
				}
				starting[pod.Name] = true
			}
			for len(starting) > 0 {
				event, open := <-events.ResultChan()
				if !open || event.Type == watch.Error {
					return outcome, fmt.Errorf("%d pods are not ready after %v, and their watch has ended: %v", len(starting), time.Since(begin), event.Object)
				}
				if pod := event.Object.(*corev1.Pod); running(pod) {
					delete(starting, pod.Name)
				}
			}
			outcome.Latencies = append(outcome.Latencies, time.Since(begin))
		}
		return outcome, nil
	}
}

func newPod() *corev1.Pod {
	return &corev1.Pod{ObjectMeta: metav1.ObjectMeta{GenerateName: "pod-"}, Spec: corev1.PodSpec{
		NodeName: nodeName, TerminationGracePeriodSeconds: new(int64(1)),
		Containers: []corev1.Container{{Name: "a", Image: appImage, ImagePullPolicy: corev1.PullNever, Args: []string{"wait"}}},
	}}
}

// removePods returns when the node has stopped all pods and removed their sandboxes.
func (s *site) removePods() {
	pods := s.CoreV1().Pods("default")
	s.must(pods.DeleteCollection(s.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	waitFor(s, "the pods are gone", func() (bool, error) {
		list, err := pods.List(s.Context(), metav1.ListOptions{Limit: 1})
		return err == nil && len(list.Items) == 0, err
	})
	s.removeSandboxes()
}

// listen accepts the connections to all Services.
func (s *site) listen() {
	listener, err := net.Listen("tcp", fmt.Sprint(":", endpointPort))
	s.must(err)
	s.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			conn.Close()
		}
	}()
}

// addServices creates Services one at a time. A latency is the time from the first of the two API
// writes until the cluster IP accepts a connection.
func (s *site) addServices(n int) load {
	return func(ctx context.Context) (bench.Outcome, error) {
		ctx, cancel := context.WithTimeout(ctx, 5*patience) // includes the proxy's first sync of all Services
		defer cancel()
		outcome := bench.Outcome{Operations: n}
		for range n {
			begin := time.Now()
			clusterIP, err := s.createService(ctx, s.local.Address.String())
			if err != nil {
				return outcome, err
			}
			for {
				// A packet that comes before the rules may be dropped.
				conn, err := net.DialTimeout("tcp", clusterIP+":80", time.Millisecond+time.Since(begin)/100)
				if err == nil {
					conn.Close()
					break
				}
				if !wait.For(ctx, time.Millisecond+time.Since(begin)/100) {
					return outcome, err
				}
			}
			outcome.Latencies = append(outcome.Latencies, time.Since(begin))
		}
		return outcome, nil
	}
}

// fillServices creates Services with two endpoints each, which nobody connects to.
func (s *site) fillServices(n int) {
	group, ctx := errgroup.WithContext(s.Context())
	group.SetLimit(32)
	for i := range n {
		group.Go(func() error {
			_, err := s.createService(ctx, fmt.Sprintf("10.244.%d.%d", 100+i/250, 1+i%250), fmt.Sprintf("10.244.%d.%d", 200+i/250, 1+i%250))
			return err
		})
	}
	s.must(group.Wait())
}

func (s *site) createService(ctx context.Context, endpoints ...string) (clusterIP string, _ error) {
	service, err := s.CoreV1().Services("services").Create(ctx, &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{GenerateName: "s-"}, Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}},
	}, metav1.CreateOptions{})
	if err != nil {
		return "", err
	}
	slice := &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Name: service.Name, Labels: map[string]string{discoveryv1.LabelServiceName: service.Name}},
		AddressType: discoveryv1.AddressTypeIPv4, Ports: []discoveryv1.EndpointPort{{Port: new(int32(endpointPort))}},
	}
	for _, address := range endpoints {
		slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{Addresses: []string{address}})
	}
	_, err = s.DiscoveryV1().EndpointSlices(service.Namespace).Create(ctx, slice, metav1.CreateOptions{})
	return service.Spec.ClusterIP, err
}

func (s *site) save(samples []bench.Sample, path string) {
	var lines []byte
	for _, sample := range samples {
		line, err := json.Marshal(sample)
		s.must(err)
		lines = append(append(lines, line...), '\n')
	}
	s.must(os.WriteFile(path, lines, 0o644))
}
