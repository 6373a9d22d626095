package bootstrap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/pki"
)

// statusLimit bounds each question to a part that may be gone.
const statusLimit = 3 * time.Second

// masterStatus is what a master says of itself.
type masterStatus struct {
	host
	role     string
	revision int64
	api      string
}

// Status writes what the cluster in dir is doing: a row for each master with its place in the store, a row for each node.
func Status(ctx context.Context, dir string, w io.Writer) error {
	c, err := Load(dir)
	if err != nil {
		return err
	}
	masters, err := c.askMasters(ctx)
	if err != nil {
		return err
	}
	writeMasters(w, masters)
	fmt.Fprintln(w)
	return c.writeNodes(ctx, w)
}

func (c Config) askMasters(ctx context.Context) ([]masterStatus, error) {
	check, err := HealthCheck(filepath.Join(c.pkiDir(), "ca.crt"))
	if err != nil {
		return nil, err
	}
	pool, err := pki.ReadPool(filepath.Join(c.pkiDir(), "store-ca.crt"))
	if err != nil {
		return nil, err
	}
	own, err := pki.ReadTLS(c.pkiDir(), "store-client")
	if err != nil {
		return nil, err
	}
	store, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{c.storeEndpoint(c.masters()[0])},
		DialTimeout: statusLimit,
		TLS:         &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: pool, MinVersion: tls.VersionTLS12},
	})
	if err != nil {
		return nil, err
	}
	defer store.Close()

	list := make([]masterStatus, c.Masters)
	var wg sync.WaitGroup
	for i, m := range c.masters() {
		wg.Go(func() {
			limited, cancel := context.WithTimeout(ctx, statusLimit)
			defer cancel()
			s := masterStatus{host: m, role: "unreachable", api: "ready"}
			if answer, err := store.Status(limited, c.storeEndpoint(m)); err == nil {
				s.revision = answer.Header.Revision
				switch {
				case answer.Leader == answer.Header.MemberId:
					s.role = "leader"
				case answer.IsLearner:
					s.role = "learner"
				case answer.Leader == 0:
					s.role = "no leader"
				default:
					s.role = "follower"
				}
			}
			if err := check(limited, m.api()); err != nil {
				s.api = "not ready"
			}
			list[i] = s
		})
	}
	wg.Wait()
	return list, nil
}

func (c Config) storeEndpoint(m host) string {
	return fmt.Sprintf("https://%s:%d", m.address, clientPort)
}

func writeMasters(w io.Writer, masters []masterStatus) {
	var newest int64
	for _, m := range masters {
		newest = max(newest, m.revision)
	}
	t := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, "MASTER\tADDRESS\tAPI\tSTORE\tREVISION\tBEHIND")
	for _, m := range masters {
		revision, behind := "-", "-"
		if m.revision > 0 {
			revision, behind = strconv.FormatInt(m.revision, 10), strconv.FormatInt(newest-m.revision, 10)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", m.name, m.address, m.api, m.role, revision, behind)
	}
	_ = t.Flush()
}

func (c Config) writeNodes(ctx context.Context, w io.Writer) error {
	k, err := c.client()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*statusLimit)
	defer cancel()
	nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("the API does not answer: %w", err)
	}
	pods, err := k.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	t := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, "NODE\tADDRESS\tSTATUS\tPODS\tRUNNING")
	for i := range nodes.Items {
		n := &nodes.Items[i]
		all, running := 0, 0
		for j := range pods.Items {
			if pods.Items[j].Spec.NodeName != n.Name {
				continue
			}
			all++
			if pods.Items[j].Status.Phase == corev1.PodRunning {
				running++
			}
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%d\n", n.Name, internalIP(n), readiness(n), all, running)
	}
	return errors.Join(t.Flush(), unscheduled(w, pods.Items))
}

func internalIP(n *corev1.Node) string {
	for _, a := range n.Status.Addresses {
		if a.Type == corev1.NodeInternalIP {
			return a.Address
		}
	}
	return "-"
}

func readiness(n *corev1.Node) string {
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue {
			return "Ready"
		}
	}
	return "NotReady"
}

// unscheduled names how many pods wait for a node, if any do.
func unscheduled(w io.Writer, pods []corev1.Pod) error {
	waiting := 0
	for i := range pods {
		if pods[i].Spec.NodeName == "" {
			waiting++
		}
	}
	if waiting == 0 {
		return nil
	}
	_, err := fmt.Fprintf(w, "\nWaiting for a node: %s.\n", count(waiting, "pod"))
	return err
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Welcome says what one can do with a cluster that is up.
func Welcome(c Config) string {
	text := fmt.Sprintf("\nThe cluster is ready: %s, %s.\n\n  xebec status\n  xebec kubectl get pods -A\n", count(c.Masters, "master"), count(c.Nodes, "node"))
	if c.Kubeconfig != "" {
		text += fmt.Sprintf("  kubectl get nodes                 # the context %q in %s\n", c.Name, c.Kubeconfig)
	}
	if c.Example {
		text += fmt.Sprintf("  curl http://%s:30080         # the example, through any node\n", c.nodes()[0].address)
	}
	down := "xebec down"
	if c.Dir != Defaults().Dir { // without the flag it would delete another cluster
		down += " --dir '" + strings.ReplaceAll(c.Dir, "'", `'\''`) + "'"
	}
	return text + fmt.Sprintf("  %-33s # deletes the cluster and all its data\n", down)
}
