package setup

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/loss"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

func (s *setup) client() (kubernetes.Interface, error) {
	k, _, err := phase.Client(phase.APIAddress(s.record.Address), s.host.CertDir(host.Master), certs.Admin)
	return k, err
}

// announceToNodes tells the other nodes of this master, except those in skip.
func (s *setup) announceToNodes(ctx context.Context, k kubernetes.Interface, skip ...string) (total int, failed clusterapi.NodeFailures, _ error) {
	return clusterapi.AnnounceMaster(ctx, k, netip.AddrPortFrom(s.record.Address, hostport.API), append(skip, s.record.Name))
}

// recallNodes tells the nodes where their master is now, and the operator which ones are left over.
func (s *setup) recallNodes(ctx context.Context) error {
	k, err := s.client()
	if err != nil {
		return err
	}
	total, failed, err := s.announceToNodes(ctx, k)
	if err != nil {
		return err
	}
	// The pods' tokens may be signed by a key from after the restored time.
	_, stale, err := clusterapi.PostToNodes(ctx, k, rotation.NodeTokensPath, nil, append(slices.Collect(maps.Keys(failed)), s.record.Name))
	if err != nil {
		return err
	}
	maps.Copy(failed, stale)
	var w strings.Builder
	fmt.Fprint(&w, "\nThe cluster has the keys of the restored time: its next backups need the recovery key of this restore,\n"+
		"and any rotation since that time has to be repeated.\n")
	if s.record.Completed && !s.Origin.otherCAs {
		fmt.Fprintln(&w, "Masters that know this host rejoin by themselves after `xebec start`. The CAs stay as they were.")
	} else {
		fmt.Fprintln(&w, "If earlier masters have survived, run `xebec reset --keep-volumes` on them, or they continue the earlier cluster.")
	}
	fmt.Fprintf(&w, "\n%d of %d other nodes have reconnected.\n", total-len(failed), total)
	if len(failed) > 0 {
		fmt.Fprintf(&w, "These have not:\n%s\n"+
			"Run `xebec remove NAME` for each host that is lost, so that its pods move and it can join again.\n"+
			"For one that returns later and stays NotReady, run `xebec recover` here: it keeps the restored data.\n", failed)
	}
	if err := markVolumes(ctx, k); err != nil { // A webhook may reject it, and its pod may need the restored cluster.
		fmt.Fprintf(&w, "warning: lost volumes need `xebec volume restore`: %v\n", err)
	}
	err = s.reportVolumes(ctx, k, failed, &w)
	s.Origin.report += w.String()
	return err
}

// markVolumes asks the masters to restore each built-in volume that turns out to be lost.
func markVolumes(ctx context.Context, k kubernetes.Interface) error {
	list, err := k.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"true"}}}`, volumeapi.RestoreIfLost)
	for i := 0; err == nil && i < len(list.Items); i++ {
		if pv := &list.Items[i]; volumeapi.NodeOf(pv) != "" && pv.Status.Phase == corev1.VolumeBound {
			_, err = k.CoreV1().PersistentVolumes().Patch(ctx, pv.Name, types.MergePatchType, patch, metav1.PatchOptions{})
		}
	}
	return err
}

// reportVolumes lists the volumes for which the restored objects and the disks do not fit together.
func (s *setup) reportVolumes(ctx context.Context, k kubernetes.Interface, absent clusterapi.NodeFailures, w io.Writer) error {
	known, err := loss.ByNode(ctx, k)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(absent)) {
		known[name].Print(w, fmt.Sprintf("These volumes are on %s. If you remove it, or it joins without them, the built-in ones get their last volume backups:", name))
	}
	onDisk, err := accountOf(s.host)
	if here, _ := onDisk.Split(loss.Volume); len(here) > 0 {
		here.Print(w, "This host keeps its volumes as they are now, also those that the backup does not know:")
	} else {
		known[s.record.Name].Print(w, "Unless their data is still on this host, the built-in ones of these get their last volume backups:")
	}
	return err
}
