package node

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	networkinginformers "k8s.io/client-go/informers/networking/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/announce"
	"github.com/xebec-io/xebec/internal/apis/addresspool"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/kube/informer"
)

const (
	announcedFile = "announced"
	// preemptAfter exceeds the time that lies between the nodes' noticing that the masters are away
	// or back, so that neither moves an address.
	preemptAfter = 15 * time.Second
)

// runAnnouncer makes the node a candidate for the pool addresses of LoadBalancer Services.
func (n *node) runAnnouncer(ctx context.Context) error {
	announcer := announce.New(announce.Config{Name: n.Name, PreemptAfter: preemptAfter, Logger: n.Logger})
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { return announcer.Run(ctx) })
	group.Go(func() error { return n.followPool(ctx, n.asProxy, n.forwardsWell, announcer.Set) })
	return group.Wait()
}

// forwardsWell reports whether the proxy's rules are likely to be current.
func (n *node) forwardsWell() bool {
	return n.masters.Healthy() && !slices.ContainsFunc(n.set.Statuses(), func(s component.Status) bool {
		return s.Problem != "" && (s.Name == "proxy" || s.Name == "network")
	})
}

// followPool calls set with the node's candidacies, on each change and once a second. Until the API
// responds, they are those of the node's previous process, whose forwarding rules are still in place.
func (c Config) followPool(ctx context.Context, k kubernetes.Interface, healthy func() bool, set func([]announce.Candidacy)) error {
	objects := networkinginformers.NewFilteredIPAddressInformer(k, 0, nil, func(o *metav1.ListOptions) {
		o.LabelSelector = networkingv1.LabelManagedBy + "=" + addresspool.Manager
	})
	self := coreinformers.NewFilteredNodeInformer(k, 0, nil, func(o *metav1.ListOptions) { o.FieldSelector = "metadata.name=" + c.Name })
	changed := make(chan struct{}, 1)
	_, err := informer.Watch(ctx, objects, func(_, _ *networkingv1.IPAddress) {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	if err != nil {
		return err
	}
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { objects.RunWithContext(ctx); return nil })
	group.Go(func() error { self.RunWithContext(ctx); return nil })
	group.Go(func() error {
		poll := time.NewTicker(time.Second)
		defer poll.Stop()
		addresses := c.lastAnnounced()
		for {
			synced := objects.HasSynced() && self.HasSynced()
			if synced {
				own, _, _ := self.GetStore().GetByKey(c.Name)
				object, _ := own.(*corev1.Node)
				if now := announceable(object, objects.GetStore().List()); !slices.Equal(now, addresses) {
					addresses = now
					c.rememberAnnounced(addresses)
				}
			}
			fallback := len(addresses) > 0 && !(synced && healthy())
			var candidacies []announce.Candidacy
			for _, a := range addresses {
				candidacies = append(candidacies, announce.Candidacy{Address: a, Fallback: fallback})
			}
			set(candidacies)
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-poll.C:
			}
		}
	})
	return group.Wait()
}

// announceable returns, sorted, the addresses of the IPAddress objects that a node may announce.
func announceable(n *corev1.Node, objects []any) (addresses []netip.Addr) {
	if n == nil || metav1.HasLabel(n.ObjectMeta, corev1.LabelNodeExcludeBalancers) {
		return nil
	}
	for _, object := range objects {
		object := object.(*networkingv1.IPAddress)
		nodes, restricted := object.Annotations[addresspool.AnnouncersAnnotation]
		if a, err := netip.ParseAddr(object.Name); err == nil && (!restricted || slices.Contains(addresspool.Fields(nodes), n.Name)) {
			addresses = append(addresses, a)
		}
	}
	slices.SortFunc(addresses, netip.Addr.Compare)
	return addresses
}

// bootLine begins the file of announced addresses. A reboot takes the forwarding rules away, and so
// makes the file void.
func bootLine() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return "boot " + strings.TrimSpace(string(id)) + "\n"
}

func (c Config) lastAnnounced() (addresses []netip.Addr) {
	text, _ := os.ReadFile(filepath.Join(c.DataDir, announcedFile))
	list, sameBoot := strings.CutPrefix(string(text), bootLine())
	for line := range strings.FieldsSeq(list) {
		if a, err := netip.ParseAddr(line); err == nil && sameBoot {
			addresses = append(addresses, a)
		}
	}
	return addresses
}

func (c Config) rememberAnnounced(addresses []netip.Addr) {
	text, file := []byte(bootLine()), filepath.Join(c.DataDir, announcedFile)
	for _, a := range addresses {
		text = append(a.AppendTo(text), '\n')
	}
	if err := disk.ReplaceFile(file, text, 0o644); err != nil {
		c.Logger.Warn("saving the announced addresses failed", "err", err)
		_ = os.Remove(file) // An outdated list is worse than none, and a full disk allows this.
	}
}
