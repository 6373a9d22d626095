package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/federation/internal/credential"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/apis/federationmanifest"
	"github.com/xebec-io/xebec/internal/wait"
)

// InitOptions describe the hub, which is also the first member.
type InitOptions struct {
	Name   string // default "hub"
	Labels map[string]string
	// AllowedRanges are those within which new members may choose theirs. Without any they stay as
	// they are, at first the private ranges.
	AllowedRanges []netip.Prefix
	JoinOptions
}

// Init makes a cluster the hub. On one that is, it updates the federation's own objects.
func Init(ctx context.Context, c Cluster, o InitOptions, progress io.Writer) error {
	k, err := c.connect()
	if err != nil {
		return err
	}
	hub, err := k.isHub(ctx)
	if err != nil {
		return err
	}
	own, err := credential.Load(ctx, k.core)
	switch {
	case err == nil && !hub:
		return fmt.Errorf("this cluster is the member %s of another hub: run `xebec federation leave` first", own.Member)
	case err == nil && cmp.Or(o.Name, own.Member) != own.Member:
		return fmt.Errorf("this hub is called %s, which cannot be changed: leave --name out", own.Member)
	case err != nil && !apierrors.IsNotFound(err):
		return err
	}
	invitation := TokenOptions{Name: cmp.Or(own.Member, o.Name, "hub"), Labels: labels.Merge(o.Labels, labels.Set{api.HubLabel: "true"}), TTL: time.Hour}
	if err := invitation.validate(); err != nil {
		return err
	}
	ranges, err := k.ranges(ctx, o.JoinOptions)
	if err != nil {
		return err
	}
	invitation.Ranges = ranges.All()
	objects, err := federationmanifest.Hub(o.image())
	if err != nil {
		return err
	}
	fmt.Fprintln(progress, "Starting the hub's controller.")
	if err := k.install(ctx, objects, o.NoPods); err != nil {
		return err
	}
	if err := wait.Until(ctx, stepTimeout, k.policiesActive); err != nil {
		return fmt.Errorf("the hub needs the admission plugins MutatingAdmissionPolicy and ValidatingAdmissionPolicy: %w", err)
	}
	// The hub's own agent uses the Service, which follows the masters. This command may not reach that.
	service, err := k.core.CoreV1().Services(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil {
		return err
	}
	if invitation.Addresses, err = k.addresses(ctx); err != nil {
		return err
	}
	invitation.Addresses = append(invitation.Addresses, net.JoinHostPort(service.Spec.ClusterIP, "443"))
	token, err := k.invite(ctx, invitation)
	if err != nil {
		return err
	}
	if len(o.AllowedRanges) > 0 {
		patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, api.AllowedRangesAnnotation, api.FormatRanges(o.AllowedRanges))
		if _, err := k.federation.Profiles().Patch(ctx, invitation.Name, types.MergePatchType, patch, metav1.PatchOptions{}); err != nil {
			return fmt.Errorf("record the allowed ranges: %w", err)
		}
	}
	return k.join(ctx, token, o.JoinOptions, progress)
}

// policiesActive tells by a dry run whether admission records the authors of Placements yet.
func (k *clients) policiesActive(ctx context.Context) error {
	probe := &api.Placement{ObjectMeta: metav1.ObjectMeta{GenerateName: "probe-"}}
	created, err := k.federation.Placements(api.Namespace).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err == nil && created.Spec.Author.Username == "" {
		err = errors.New("a Placement gets no author")
	}
	return err
}
