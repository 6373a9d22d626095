package volumecli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	storagehelpers "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// table aligns the tab-separated lines that are printed until flush.
func (s *Session) table(heading string) (flush func() error) {
	w := tabwriter.NewWriter(s.Out, 0, 0, 3, ' ', 0)
	s.Out = w
	s.printf("%s", heading)
	return w.Flush
}

func summary(m volumeapi.Moment) string {
	if m.Time.IsZero() {
		return "none"
	}
	return fmt.Sprintf("%s ago, %s", age(m.Time), m.Consistency)
}

// Claims shows how each claim is protected.
func (s Session) Claims(ctx context.Context) error {
	claims, err := s.API.CoreV1().PersistentVolumeClaims(s.Namespace).List(ctx, metav1.ListOptions{})
	backups, backupsErr := s.clients().Backups.List(ctx, s.Namespace)
	standbys, standbysErr := s.clients().Standbys.List(ctx, s.Namespace)
	if err := cmp.Or(err, backupsErr, standbysErr); err != nil {
		return err
	}
	nodes := map[string]string{}
	if volumes, err := s.API.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{}); err == nil { // Tenants may not read them.
		for _, pv := range volumes.Items {
			nodes[pv.Name] = volumeapi.NodeOf(&pv)
		}
	}
	flush := s.table("NAMESPACE\tCLAIM\tCLASS\tSIZE\tNODE\tLAST BACKUP\tSTANDBY COPY")
	for _, c := range claims.Items {
		last, standby := volumeapi.Newest(backups, func(b volumeapi.Stored) bool { return b.ClaimUID == c.UID }), "none"
		if i := slices.IndexFunc(standbys, func(s *volumeapi.Standby) bool { return s.Status.ClaimUID == c.UID && !s.Status.Time.IsZero() }); i >= 0 {
			standby = summary(standbys[i].Status.Moment) + ", on " + standbys[i].Status.Node
			if standbys[i].Status.Message != "" {
				standby += ", failing: see `xebec why`"
			}
		}
		s.printf("%s\t%s\t%s\t%s\t%s\t%s\t%s", c.Namespace, c.Name, storagehelpers.GetPersistentVolumeClaimClass(&c), c.Spec.Resources.Requests.Storage(),
			cmp.Or(nodes[c.Spec.VolumeName], "-"), summary(cmp.Or(last, &volumeapi.Backup{}).Status.Backup.Moment), standby)
	}
	return flush()
}

// Backups shows the backups of the claims of a name.
func (s Session) Backups(ctx context.Context, claim string) error {
	list, err := s.clients().Backups.List(ctx, s.Namespace)
	if err != nil {
		return err
	}
	slices.SortStableFunc(list, func(a, b *volumeapi.Backup) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Status.Backup.Sequence, b.Status.Backup.Sequence))
	})
	flush := s.table("NAMESPACE\tBACKUP\tPHASE\tTAKEN\tDATA\tADDED\tMESSAGE")
	for _, b := range list {
		if stored := b.Status.Backup; cmp.Or(b.Spec.Claim, stored.Claim) == claimName(claim) {
			s.printf("%s\t%s\t%s\t%s\t%s\t%s\t%s", b.Namespace, b.Name, cmp.Or(b.Status.Phase, "Pending"), summary(stored.Moment), size(stored.Bytes), size(stored.AddedBytes), b.Status.Message)
		}
	}
	return flush()
}

// Target shows the backups on the target, of all claims or of those of a name.
func (s Session) Target(ctx context.Context, claim string) error {
	text, err := s.API.Discovery().RESTClient().Get().AbsPath(volumeapi.CatalogPath).DoRaw(ctx)
	if apierrors.IsConflict(err) {
		return errors.New(string(bytes.TrimSpace(text)))
	} else if apierrors.IsForbidden(err) {
		return errors.New("listing the target takes the role cluster-admin")
	}
	var list []volumeapi.Stored
	if err := cmp.Or(err, json.Unmarshal(text, &list)); err != nil {
		return fmt.Errorf("list the target: %w", err)
	} else if len(list) == 0 {
		s.printf("The target has no volume backup that this cluster has a key for. `xebec volume key` in another cluster prints its keys.")
		return nil
	}
	slices.SortStableFunc(list, func(a, b volumeapi.Stored) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Claim, b.Claim), a.Time.Compare(b.Time.Time))
	})
	flush := s.table("NAMESPACE\tCLAIM\tTAKEN\tDATA\tID")
	for _, b := range list {
		if (claim == "" || b.Claim == claimName(claim)) && (s.Namespace == "" || b.Namespace == s.Namespace) {
			s.printf("%s\t%s\t%s\t%s\t%s", b.Namespace, b.Claim, summary(b.Moment), size(b.Bytes), b.ID)
		}
	}
	return flush()
}
