// Package admin has the commands for an existing cluster of either kind, such as [ClusterStatus],
// [Remove] and [Upgrade]. Most also work from a workstation. Package bootstrap exports its types.
package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/kube/nodeaddress"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
	"github.com/xebec-io/xebec/internal/release"
)

// StatusOptions select the cluster and the output of WriteStatus.
type StatusOptions struct {
	Kubeconfig *api.Config
	Dir        string // of a cluster that Up made; used if Kubeconfig is nil
	JSON       bool
	Check      bool // a cluster that is not healthy is an error
}

// ClusterStatus is WriteStatus without options.
func ClusterStatus(ctx context.Context, kubeconfig *api.Config, w io.Writer) error {
	return WriteStatus(ctx, StatusOptions{Kubeconfig: kubeconfig}, w)
}

// WriteStatus writes a row for each master, the store's fault tolerance, a row for each node, the
// problems of their components, and the alerts that are firing. It writes JSON even if it fails.
func WriteStatus(ctx context.Context, o StatusOptions, w io.Writer) (err error) {
	h, text := &health{Problems: []string{}}, w
	if o.JSON {
		text = io.Discard
	}
	if o.Kubeconfig != nil {
		err = h.inspect(ctx, o.Kubeconfig, text)
	} else {
		err = h.inspectUp(ctx, o.Dir, text)
	}
	if len(h.Problems) > 0 {
		fmt.Fprintf(text, "\nProblems:\n  %s\n", strings.Join(h.Problems, "\n  "))
	} else if err != nil {
		h.problem("The cluster cannot be read: %v.", err)
	}
	if h.Healthy = len(h.Problems) == 0; o.Check && !h.Healthy && err == nil {
		err = errors.New("the cluster is not healthy")
	}
	if o.JSON {
		out := json.NewEncoder(w)
		out.SetIndent("", "  ")
		err = errors.Join(err, out.Encode(h))
	}
	return err
}

// noQuorumTimeout bounds a step that would only time out if there is no quorum. It exceeds the two
// seconds that a master needs to find out that it is not ready.
const noQuorumTimeout = 3 * time.Second

// connectSoon does not wait long for a ready master if another one responds.
func connectSoon(ctx context.Context, kubeconfig *api.Config) (*access.Cluster, error) {
	soon, cancel := context.WithTimeout(ctx, noQuorumTimeout)
	defer cancel()
	cluster, err := access.Connect(soon, kubeconfig)
	if err != nil && soon.Err() != nil {
		cluster, err = access.Connect(ctx, kubeconfig)
	}
	if errors.Is(err, access.ErrNoResponse) {
		err = fmt.Errorf("%w; run `xebec start` on the masters", err)
	}
	return cluster, err
}

// inspect fills h in, and writes the text as it goes.
func (h *health) inspect(ctx context.Context, kubeconfig *api.Config, w io.Writer) error {
	cluster, err := connectSoon(ctx, kubeconfig)
	if err != nil {
		return err
	}
	masters, err := clusterapi.Masters(ctx, cluster.Client)
	switch {
	case errors.Is(err, clusterapi.ErrUnsupported):
		h.problem("Masters cannot be listed: %v.", err)
	case err != nil:
		return err
	default:
		writeMasters(w, masters)
		h.Masters = masters
		h.checkMasters()
	}
	fmt.Fprintln(w)
	versions := agent.ClusterOf(masters)
	if err := h.writeNodes(ctx, cluster.Client, versions, w); err != nil {
		return err
	}
	for _, line := range upgrade.Notes(versions) {
		fmt.Fprintln(w, line)
	}
	// Without a quorum the API server cannot tell a disabled add-on from one that is unavailable.
	if h.serving() || hasMetrics(ctx, cluster.Client) {
		h.writeAlerts(ctx, cluster.REST, w)
	}
	return nil
}

func writeMasters(w io.Writer, masters []clusterapi.Master) {
	slices.SortFunc(masters, func(a, b clusterapi.Master) int { return cmp.Compare(a.Name, b.Name) })
	var newest int64
	for _, m := range masters {
		if m.Report != nil {
			newest = max(newest, m.Report.Revision)
		}
	}
	t := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, "MASTER\tADDRESS\tAPI\tSTORE\tREVISION\tBEHIND\tVERSION")
	for _, m := range masters {
		ready, revision, behind, version := "not ready", "-", "-", "-"
		if m.Report != nil {
			version = m.Report.Build.String()
		}
		if r := m.Report; r != nil && r.NotReady == "" {
			ready = "ready"
		}
		if r := m.Report; r != nil && r.Revision > 0 {
			revision, behind = strconv.FormatInt(r.Revision, 10), strconv.FormatInt(newest-r.Revision, 10)
		}
		address, _, _ := net.SplitHostPort(m.Address)
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", cmp.Or(m.Name, "-"), address, ready, storeRole(m), revision, behind, version)
	}
	_ = t.Flush()
	if masters[0].ID != 0 {
		fmt.Fprintf(w, "\n%s\n", QuorumOf(masters).Advice())
	}
	for _, m := range masters {
		if m.Report == nil {
			fmt.Fprintf(w, "%s: %s\n", cmp.Or(m.Name, m.Address), m.Error)
			continue
		}
		if m.Report.DiskStalled != "" {
			fmt.Fprintf(w, "%s: %s\n", m.Name, m.Report.DiskStalled)
		}
		if m.Report.Backup != "" {
			fmt.Fprintf(w, "Backup: %s\n", m.Report.Backup)
		}
		for _, c := range m.Report.Components {
			if line := c.String(); line != "" {
				fmt.Fprintf(w, "%s: %s\n", m.Name, line)
			}
		}
	}
	writeBackupGaps(w, masters)
	writeAPIAddress(w, masters)
}

// writeBackupGaps warns if only some masters have a backup target, because only the leader writes.
func writeBackupGaps(w io.Writer, masters []clusterapi.Master) {
	if !slices.ContainsFunc(masters, func(m clusterapi.Master) bool { return m.Report != nil && m.Report.BacksUp }) {
		return
	}
	for _, m := range masters {
		switch {
		case m.Report == nil, m.Report.BacksUp:
		case m.Report.Leader == m.ID:
			fmt.Fprintf(w, "Backup: NOT RUNNING, because the leader %s has no --backup. Give every master the same target.\n", m.Name)
		default:
			fmt.Fprintf(w, "Backup: stops if %s becomes the leader, because it has no --backup. Give every master the same target.\n", m.Name)
		}
	}
}

func storeRole(m clusterapi.Master) string {
	switch {
	case m.Report == nil:
		return "unreachable"
	case m.ID == 0:
		return "external"
	case m.Report.Leader == m.ID:
		return "leader"
	case m.Learner:
		return "standby"
	case m.Report.Leader == 0:
		return "no leader"
	}
	return "follower"
}

func (h *health) writeNodes(ctx context.Context, k kubernetes.Interface, versions *agent.Cluster, w io.Writer) error {
	timeout := 30 * time.Second
	if !h.serving() {
		timeout = noQuorumTimeout // A master that has started without a quorum has no cache.
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cached := metav1.ListOptions{ResourceVersion: "0"} // works without a quorum
	nodes, err := k.CoreV1().Nodes().List(ctx, cached)
	if err != nil {
		return fmt.Errorf("list nodes: %w", err)
	}
	pods, err := k.CoreV1().Pods("").List(ctx, cached)
	if err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	all, running := map[string]int{}, map[string]int{}
	for i := range pods.Items {
		p := &pods.Items[i]
		all[p.Spec.NodeName]++
		waits := func(c corev1.ContainerStatus) bool { return c.State.Waiting != nil } // as in a crash loop
		if p.Status.Phase == corev1.PodRunning && !slices.ContainsFunc(p.Status.ContainerStatuses, waits) {
			running[p.Spec.NodeName]++
		}
	}
	t := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, "NODE\tADDRESS\tSTATUS\tPODS\tRUNNING\tVERSION")
	var notes string
	for i := range nodes.Items {
		n := &nodes.Items[i]
		status, build := readiness(n), release.OfKubelet(n.Status.NodeInfo.KubeletVersion)
		versions.Nodes = append(versions.Nodes, agent.Member{Name: n.Name, Build: build})
		h.checkNode(n)
		h.Nodes = append(h.Nodes, nodeRow{
			Name: n.Name, Address: addressOf(n), Ready: condition.NodeReady(n), Unschedulable: n.Spec.Unschedulable,
			Pods: all[n.Name], Running: running[n.Name], Version: build.String(),
		})
		if n.Spec.Unschedulable {
			status += ",SchedulingDisabled"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%d\t%s\n", n.Name, addressOf(n), status, all[n.Name], running[n.Name], build)
		for _, c := range n.Status.Conditions {
			trouble := (c.Type == corev1.NodeDiskPressure || c.Type == nodeview.NetworkDegraded) && c.Status == corev1.ConditionTrue
			if c.Message != "" && (trouble || c.Type == clusterapi.ComponentsHealthy || c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue) {
				notes += fmt.Sprintf("%s: %s\n", n.Name, c.Message)
			}
		}
	}
	if waiting := all[""]; waiting > 0 {
		notes += fmt.Sprintf("Waiting for a node: %s.\n", abridge.Count(waiting, "pod"))
	}
	if notes != "" {
		fmt.Fprint(t, "\n", notes)
	}
	return t.Flush()
}

func addressOf(n *corev1.Node) string { return cmp.Or(nodeaddress.First(n), "-") }

func readiness(n *corev1.Node) string {
	if condition.NodeReady(n) {
		return "Ready"
	}
	return "NotReady"
}
