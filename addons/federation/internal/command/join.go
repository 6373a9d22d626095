package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/federation/internal/credential"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/apis/federationmanifest"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

// JoinOptions are a member's own choices.
type JoinOptions struct {
	Image string // with Xebec's program as its entry point; default: the one that Xebec's nodes have
	// NoPods leaves it to the caller to run RunAgent, and on the hub RunHub.
	NoPods bool
	// PlacementOnly joins without address ranges, and so without Services across clusters.
	PlacementOnly bool
	// PodRanges and ServiceRanges replace those that the cluster reports.
	PodRanges, ServiceRanges []netip.Prefix
}

func (o JoinOptions) image() string { return cmp.Or(o.Image, release.Image()) }

// Join makes a cluster a member. It changes nothing there unless the hub accepts it. With an empty
// token it updates the agent of a cluster that is a member.
func Join(ctx context.Context, c Cluster, token string, o JoinOptions, progress io.Writer) error {
	k, err := c.connect()
	if err != nil {
		return err
	}
	if hub, err := k.isHub(ctx); err != nil {
		return err
	} else if hub {
		return errors.New("this cluster is a hub: run the line on the cluster that is to join, or add that cluster's --dir or --kubeconfig")
	}
	own, err := credential.Load(ctx, k.core)
	member := err == nil
	if !member && !apierrors.IsNotFound(err) {
		return err
	}
	if token == "" {
		if !member {
			return errors.New("this cluster is no member yet: run `xebec federation token` on the hub, and then the line that it prints")
		}
		return k.installAgent(ctx, own, o, progress)
	}
	invitation, err := credential.Decode(token)
	if err != nil {
		return err
	}
	if member && own.Member != invitation.Member {
		return fmt.Errorf("this cluster is already the member %s: run `xebec federation leave` first, or take a token for that name", own.Member)
	}
	return k.join(ctx, invitation, o, progress)
}

func (k *clients) join(ctx context.Context, invitation credential.Credential, o JoinOptions, progress io.Writer) (err error) {
	if invitation.Ranges, err = k.ranges(ctx, o); err != nil {
		return err
	}
	system, err := k.core.CoreV1().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if err != nil {
		return err
	}
	connection := credential.Connect(invitation, k.HubTransport)
	defer connection.Close()
	if err := reach(ctx, connection); errors.Is(err, credential.ErrRejected) {
		return errors.New("the token has been used, has expired or was revoked: run `xebec federation token` on the hub for a new one")
	} else if err != nil {
		return fmt.Errorf("the hub cannot be reached (to give it another address, run `xebec federation token --address` there): %w", err)
	}
	namespace := api.MemberNamespace(invitation.Member)
	err = updateReport(ctx, connection, func(r *api.ReportSpec) { r.ClusterID, r.Ranges = system.UID, invitation.Ranges })
	if err != nil {
		return err
	}
	own, err := connection.Renew(ctx)
	if err != nil {
		return err
	}
	if err := k.installAgent(ctx, own, o, progress); err != nil {
		return err
	}
	// Until here the command can be repeated with the same token.
	hub, err := kubernetes.NewForConfig(connection.Config())
	if err != nil {
		return err
	}
	if err := hub.CoreV1().ServiceAccounts(namespace).Delete(ctx, api.JoinName, metav1.DeleteOptions{}); err != nil {
		fmt.Fprintf(progress, "warning: the token stays valid until it expires: %v\n", err)
	}
	fmt.Fprintf(progress, "This cluster is the member %s.\n", own.Member)
	return nil
}

// reach connects a command to the hub, which may be busy or just starting.
func reach(ctx context.Context, connection *credential.Connection) (err error) {
	const attempts = 4
	for range attempts {
		if err = connection.Reconnect(ctx); err == nil || errors.Is(err, credential.ErrRejected) || !wait.For(ctx, time.Second) {
			break
		}
	}
	return err
}

// installAgent stores the credential, starts the agent, and waits for its first heartbeat.
func (k *clients) installAgent(ctx context.Context, own credential.Credential, o JoinOptions, progress io.Writer) error {
	objects, err := federationmanifest.Member(o.image())
	if err != nil {
		return err
	}
	if len(own.Ranges.Pods) == 0 { // It has no links.
		objects = slices.DeleteFunc(objects, func(o *unstructured.Unstructured) bool { return o.GetKind() == "DaemonSet" })
	}
	if err := k.install(ctx, objects[:1], o.NoPods); err != nil { // the namespace
		return err
	}
	if err := own.Save(ctx, k.core); err != nil {
		return err
	}
	if err := k.install(ctx, objects[1:], o.NoPods); err != nil || o.NoPods {
		return err
	}
	fmt.Fprintln(progress, "Starting the agent.")
	connection := credential.Connect(own, k.HubTransport)
	defer connection.Close()
	var first *metav1.MicroTime
	err = wait.Until(ctx, startTimeout, func(ctx context.Context) error {
		last, err := lastHeartbeat(ctx, connection)
		if first = cmp.Or(first, last); err == nil && last.Equal(first) {
			err = errors.New("the agent has not connected to the hub")
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%w (see: %s)", err, whereToLook("agent"))
	}
	return nil
}

// lastHeartbeat asks the hub when a member's agent last renewed its Lease.
func lastHeartbeat(ctx context.Context, connection *credential.Connection) (*metav1.MicroTime, error) {
	hub, err := kubernetes.NewForConfig(connection.Config())
	if err == nil {
		err = reach(ctx, connection)
	}
	if err != nil {
		return nil, err
	}
	lease, err := hub.CoordinationV1().Leases(api.MemberNamespace(connection.Credential().Member)).Get(ctx, api.AgentName, metav1.GetOptions{})
	if err != nil {
		return nil, err
	}
	return cmp.Or(lease.Spec.RenewTime, &metav1.MicroTime{}), nil
}

// updateReport changes a member's Report, and waits until the hub has accepted or refused that.
func updateReport(ctx context.Context, connection *credential.Connection, change func(*api.ReportSpec)) error {
	hub, err := api.NewClient(connection.Config())
	if err != nil {
		return err
	}
	reports := hub.Reports(api.MemberNamespace(connection.Credential().Member))
	var before, sent *api.Report
	write := func(change func(*api.ReportSpec)) error {
		return wait.Until(ctx, stepTimeout, func(ctx context.Context) error {
			report, err := reports.Get(ctx, api.AgentName, metav1.GetOptions{})
			if err == nil {
				before = cmp.Or(before, api.DeepCopy(report))
				change(&report.Spec)
				sent, err = reports.Update(ctx, report, metav1.UpdateOptions{})
			}
			return err
		})
	}
	if err := write(change); err != nil {
		return fmt.Errorf("write to the hub: %w", err)
	}
	var refusal string
	err = wait.Until(ctx, startTimeout, func(ctx context.Context) error {
		report, err := reports.Get(ctx, api.AgentName, metav1.GetOptions{})
		if err == nil && report.Status.ObservedGeneration < sent.Generation {
			err = fmt.Errorf("the hub's controller does not answer (see on the hub: %s)", whereToLook("hub"))
		} else if err == nil {
			refusal = report.Status.Refusal
		}
		return err
	})
	if err != nil || refusal == "" {
		return err
	}
	// Left as it is, the Report would be accepted when the obstacle goes, although nobody has joined.
	undone := write(func(r *api.ReportSpec) { r.ClusterID, r.Ranges = before.Spec.ClusterID, before.Spec.Ranges })
	return errors.Join(errors.New("the hub refuses: "+refusal), undone)
}
