package sidecar

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/container-storage-interface/spec/lib/go/csi"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const reviewInterval = 10 * time.Second

// intents is a directory that records the claims whose volume may exist without a PersistentVolume.
// Each is a symbolic link from the claim's UID to its NAMESPACE/NAME.
//
// If the process dies between the two creations and the claim is then deleted, the intent is all that
// leads to the volume. A volume without an intent is never deleted just because it has no
// PersistentVolume: it may be retained, or the cluster may have been restored from an older backup.
type intents string

func (i intents) add(claim *corev1.PersistentVolumeClaim) error {
	if err := os.MkdirAll(string(i), 0o700); err != nil {
		return err
	}
	err := os.Symlink(cache.MetaObjectToName(claim).String(), filepath.Join(string(i), string(claim.UID)))
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return disk.SyncDir(vfs.Default, string(i))
}

// remove is durable: an intent that came back after a power cut could delete a retained volume.
func (i intents) remove(claim types.UID) error {
	if err := os.Remove(filepath.Join(string(i), string(claim))); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return disk.SyncDir(vfs.Default, string(i))
}

func (i intents) list() (map[types.UID]cache.ObjectName, error) {
	entries, err := os.ReadDir(string(i))
	claims := map[types.UID]cache.ObjectName{}
	for _, e := range entries {
		link, _ := os.Readlink(filepath.Join(string(i), e.Name())) // Another worker may have removed it.
		if key, err := cache.ParseObjectName(link); err == nil && key.Name != "" {
			claims[types.UID(e.Name())] = key
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return claims, err
}

// reviewIntents queues the claims of old intents until ctx ends, because no watch reports deletions.
func (s *sidecar) reviewIntents(ctx context.Context) error {
	for more := true; more; more = wait.For(ctx, reviewInterval) {
		claims, err := s.intents.list()
		if err != nil {
			return err
		}
		for uid, key := range claims {
			// A claim that is still being provisioned keeps its back-off.
			claim, err := s.k.CoreV1().PersistentVolumeClaims(key.Namespace).Get(ctx, key.Name, metav1.GetOptions{})
			if apierrors.IsNotFound(err) || err == nil && (claim.UID != uid || !awaitsVolume(claim)) {
				s.claims.Add(key)
			}
		}
	}
	return nil
}

// settleIntents resolves the intents for claims of one name. current is the claim that has this name
// now, or nil. A volume is deleted once its claim can no longer get a PersistentVolume for it.
func (s *sidecar) settleIntents(ctx context.Context, key cache.ObjectName, current *corev1.PersistentVolumeClaim) error {
	claims, err := s.intents.list()
	if err != nil {
		return err
	}
	for uid, name := range claims {
		if name != key {
			continue
		}
		local := volumeid.ID{Name: VolumeName(uid), Node: s.Node}
		pv, err := s.k.CoreV1().PersistentVolumes().Get(ctx, local.Name, metav1.GetOptions{})
		missing := apierrors.IsNotFound(err)
		if err != nil && !missing {
			return err
		}
		if missing && current != nil && current.UID == uid && (current.Spec.VolumeName == "" || current.Spec.VolumeName == local.Name) {
			continue
		}
		if id, _ := idOf(pv); missing || id != local {
			if _, err := s.Driver.DeleteVolume(ctx, &csi.DeleteVolumeRequest{VolumeId: local.String()}); err != nil {
				return err
			}
		}
		if err := s.intents.remove(uid); err != nil {
			return err
		}
	}
	return nil
}
