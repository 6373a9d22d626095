package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/kubectl/pkg/drain"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// RemoveConfig specifies which host leaves the cluster.
type RemoveConfig struct {
	Kubeconfig *api.Config
	Name       string
	// Force also deletes pods that have no controller, and ignores disruption budgets.
	Force bool
	// Compromised skips the drain, which a hostile node could keep from ending.
	Compromised  bool
	DrainTimeout time.Duration // 0: five minutes
	// Confirm is called after the effect has been written to progress. Its error cancels the removal.
	Confirm func() error
	// MoveVolumes first moves the built-in volumes that claims use to other nodes.
	MoveVolumes bool
}

// Remove drains a host and takes it out of the cluster and the store. It can be interrupted and run
// again. The host's own files stay until Reset runs there.
func Remove(ctx context.Context, c RemoveConfig, progress io.Writer) error {
	cluster, err := access.Connect(ctx, c.Kubeconfig)
	if err != nil {
		return err
	}
	k := cluster.Client
	masters, err := clusterapi.Masters(ctx, k)
	if err != nil {
		return err
	}
	master := slices.IndexFunc(masters, func(m clusterapi.Master) bool { return m.Name == c.Name })
	if master >= 0 {
		if err := checkQuorumWithout(masters, master, progress); err != nil {
			return err
		}
	}
	node, err := k.CoreV1().Nodes().Get(ctx, c.Name, metav1.GetOptions{})
	isNode := err == nil
	switch {
	case isNode && c.Compromised:
		fmt.Fprintf(progress, "%s will be revoked without a drain. Its pods start elsewhere, but also keep running there until you switch it off.\n", c.Name)
	case isNode:
		fmt.Fprintf(progress, "The pods on %s will be evicted, and the data in their emptyDir volumes deleted.\n", c.Name)
	case !apierrors.IsNotFound(err):
		return err
	case master < 0:
		// A join that was abandoned halfway leaves only a record, which still reserves the name.
		known, err := enroll.HasRecord(ctx, k, c.Name)
		if err != nil {
			return err
		} else if !known {
			return fmt.Errorf("the cluster has no host %q: see `xebec status`", c.Name)
		}
	}
	stranded, err := loss.ByNode(ctx, k)
	if err != nil { // The removal may be the cure, as for a conversion webhook on a dead host.
		fmt.Fprintf(progress, "warning: persistent volumes on %s may become unavailable: %v\n", c.Name, err)
	}
	if c.MoveVolumes {
		stranded[c.Name].Print(progress, "Of these, the built-in volumes that claims use are moved first. The others become unavailable:")
	} else if len(stranded[c.Name]) > 0 {
		stranded[c.Name].Print(progress, "These persistent volumes stay on its disk, and become unavailable:")
		fmt.Fprintln(progress, "If the host runs, `xebec remove --move-volumes` first moves the built-in ones to other nodes. If it is lost, see `xebec volume list`.")
	}
	if master >= 0 && slices.ContainsFunc(masters, func(m clusterapi.Master) bool { return m.Report != nil && m.Report.BacksUp }) {
		fmt.Fprintln(progress, "If its backup directory is on its own disk, the backups that it wrote leave with it.")
	}
	if err := c.Confirm(); err != nil {
		return err
	}

	var phases []phase.Phase
	if c.MoveVolumes {
		phases = append(phases, phase.Phase{Name: "move the volumes", Run: func(ctx context.Context) error { return c.moveVolumes(ctx, k) }})
	}
	if isNode && !c.Compromised {
		phases = append(phases, phase.Phase{Name: "drain the node", Run: func(ctx context.Context) error { return c.drain(ctx, k, node) }})
	}
	phases = append(phases, phase.Phase{Name: "revoke the host", Run: func(ctx context.Context) error {
		if err := enroll.RemoveHost(ctx, k, c.Name); err != nil {
			return err
		}
		if err := addon.ReplaceCredentials(ctx, k); err != nil || !isNode {
			return err
		}
		return deleteNode(ctx, k, node, c.Compromised)
	}})
	if master >= 0 { // last, because this may be the master that serves these requests
		phases = append(phases, phase.Phase{Name: "remove the store member", Run: func(ctx context.Context) error { return c.removeMember(ctx, masters[master].ID) }})
	}
	if err := phase.Run(ctx, progress, phases); err != nil {
		return err
	}
	fmt.Fprintf(progress, "\n%s is removed. On that host, `xebec reset` deletes its containers, data and keys.\n", c.Name)
	if c.Compromised {
		fmt.Fprintln(progress, "It still knows the Secrets of its pods and the certificates of routes: replace them, and see docs/security.md.")
	}
	return nil
}

// deleteNode also removes the finalizers of k3s's controllers, which do not run after an import, and
// all those of a compromised node, which can set its own.
func deleteNode(ctx context.Context, k kubernetes.Interface, node *corev1.Node, compromised bool) error {
	if compromised {
		if _, err := k.CoreV1().Nodes().Patch(ctx, node.Name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{}); err != nil {
			return err
		}
	}
	ofK3s := slices.DeleteFunc(slices.Clone(node.Finalizers), func(f string) bool { return !strings.HasPrefix(f, "wrangler.cattle.io/") })
	if len(ofK3s) > 0 && !compromised && node.Annotations["k3s.io/node-args"] != "" {
		patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"$deleteFromPrimitiveList/finalizers": ofK3s}}) // Its types cannot fail.
		if _, err := k.CoreV1().Nodes().Patch(ctx, node.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}); err != nil {
			return err
		}
	}
	err := k.CoreV1().Nodes().Delete(ctx, node.Name, *metav1.NewPreconditionDeleteOptions(string(node.UID)))
	if apierrors.IsNotFound(err) { // It was waiting for these finalizers.
		return nil
	}
	return err
}

func checkQuorumWithout(masters []clusterapi.Master, i int, progress io.Writer) error {
	before, after := QuorumOf(masters), QuorumOf(slices.Delete(slices.Clone(masters), i, i+1))
	fmt.Fprintf(progress, "Now:        %s\nAfterwards: %s\n", before, after)
	switch {
	case masters[i].ID == 0:
		return errors.New("this master uses an external store, and leaves the cluster when it is stopped")
	case !before.Enough():
		return errors.New("the store has no quorum, so its members cannot be changed: bring masters back, or run `xebec recover` on one that is left")
	case after.Voters == 0:
		return errors.New("it is the only voting master: join masters until others have votes, or promote a standby with `xebec member promote`")
	case !after.Enough():
		return errors.New("the cluster would lose its quorum: first bring back or remove the masters that do not respond")
	case len(after.standbys) > 0 && after.Voters%2 == 0:
		fmt.Fprintf(progress, "Then the standby %s gets the vote.\n", after.standbys[0])
	}
	return nil
}

func (c RemoveConfig) drain(ctx context.Context, k kubernetes.Interface, node *corev1.Node) error {
	helper := &drain.Helper{
		Ctx: ctx, Client: k, Force: c.Force, DisableEviction: c.Force, IgnoreAllDaemonSets: true, DeleteEmptyDirData: true,
		GracePeriodSeconds: -1, Timeout: cmp.Or(c.DrainTimeout, 5*time.Minute), Out: io.Discard, ErrOut: io.Discard,
		EvictErrorRetryDelay: time.Second,
	}
	// Checked first, so that a refusal leaves the node schedulable.
	if _, errs := helper.GetPodsForDeletion(node.Name); len(errs) > 0 {
		return errors.Join(errs...)
	}
	if err := drain.RunCordonOrUncordon(helper, node, true); err != nil {
		return err
	}
	var cancel context.CancelFunc
	helper.Ctx, cancel = untilNotReady(ctx, k, node.Name)
	defer cancel()
	err := drain.RunNodeDrain(helper, node.Name)
	if err != nil && helper.Ctx.Err() != nil && ctx.Err() == nil {
		// No kubelet will confirm the deletions. The pods go with the Node.
		helper.Ctx, helper.SkipWaitForDeleteTimeoutSeconds = ctx, 1
		err = drain.RunNodeDrain(helper, node.Name)
	}
	if err == nil {
		return nil
	}
	advice := fmt.Sprintf("The node stays cordoned: run this again, or keep it with `xebec kubectl uncordon %s`", node.Name)
	if !c.Force {
		advice += ". If a disruption budget blocks the drain, --force overrides it"
	}
	return fmt.Errorf("%w\n%s", err, advice)
}

// untilNotReady returns a context that also ends when a node is not Ready. A host that has just died
// still counts as Ready for the nodes' grace period.
func untilNotReady(ctx context.Context, k kubernetes.Interface, name string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for more := true; more; more = wait.For(ctx, time.Second) {
			if node, err := k.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{}); err == nil && readiness(node) != "Ready" {
				return
			}
		}
	}()
	return ctx, cancel
}

// removeMember retries: the store refuses a change just after another, and a master that removes
// itself may stop before it responds.
func (c RemoveConfig) removeMember(ctx context.Context, id uint64) error {
	return wait.Until(ctx, time.Minute, func(ctx context.Context) error {
		cluster, err := access.Connect(ctx, c.Kubeconfig)
		if err != nil {
			return err
		}
		masters, err := clusterapi.Masters(ctx, cluster.Client)
		if err != nil || !slices.ContainsFunc(masters, func(m clusterapi.Master) bool { return m.ID == id }) {
			return err
		}
		_, err = clusterapi.Apply(ctx, cluster.Client, clusterapi.Change{Action: clusterapi.Remove, ID: id})
		return err
	})
}
