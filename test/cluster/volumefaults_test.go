package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	volumes "k8s.io/component-helpers/storage/volume"

	"github.com/xebec-io/xebec/internal/kube/informer"
)

// TestVolumeFaults is like TestFaults, with users that compete for a few volumes.
func TestVolumeFaults(t *testing.T) {
	forEachSeed(t, func(s *scenario) {
		s.node("a", "4")
		s.node("b", "4")
		s.class("disks", noProvisioner, "")
		s.checkBindings()
		users := []user{&volumeAdmin{s}}
		for _, class := range []string{"", "", "", "disks", "disks", "disks", "instant", "delayed"} {
			users = append(users, &claimUser{s, fmt.Sprint("u", len(users)), class})
		}
		faults := s.newFaults("persistentvolumes", "persistentvolumeclaims", "pods", "storageclasses")
		for end := time.Now().Add(faultTime / 4); time.Now().Before(end) && !s.t.Failed(); {
			faults.step()
			for range 1 + s.rand.IntN(4) {
				pick(s, users...).step()
			}
			time.Sleep(s.duration(time.Second))
		}
		s.converge(faults, users)
	})
}

// checkBindings follows every change of the claims and volumes, and fails the test if
//
//  1. a volume is released while the claim that is bound to it exists,
//  2. a volume leaves the claim that is bound to it,
//  3. a claim is bound to a volume that does not refer to it, or
//  4. a claim is lost, since nobody removes a bound volume.
//
// It asks the API server for the counterpart. That is a later state, but each finding is final: a
// claim that still exists has existed all the time, and its volumeName cannot change.
func (s *scenario) checkBindings() {
	s.run(func(ctx context.Context) error {
		claimOf := func(ref *corev1.ObjectReference) *corev1.PersistentVolumeClaim {
			if claim, err := s.CoreV1().PersistentVolumeClaims(ref.Namespace).Get(ctx, ref.Name, metav1.GetOptions{}); err == nil && claim.UID == ref.UID {
				return claim
			}
			return nil
		}
		factory := informers.NewSharedInformerFactory(s, 0)
		_, volumesErr := informer.Watch(ctx, factory.Core().V1().PersistentVolumes().Informer(), func(old, new *corev1.PersistentVolume) {
			if old == nil || new == nil || old.Spec.ClaimRef == nil {
				return
			}
			released, moved := new.Status.Phase == corev1.VolumeReleased, new.Spec.ClaimRef == nil || new.Spec.ClaimRef.UID != old.Spec.ClaimRef.UID
			if !released && !moved {
				return
			}
			if claim := claimOf(old.Spec.ClaimRef); claim != nil && (claim.Spec.VolumeName == new.Name || claim.Spec.VolumeName == "") {
				s.t.Errorf("volume %s was taken from claim %s: its phase is %s, its claimRef %v", new.Name, claim.Name, new.Status.Phase, new.Spec.ClaimRef)
			}
		})
		_, claimsErr := informer.Watch(ctx, factory.Core().V1().PersistentVolumeClaims().Informer(), func(_, claim *corev1.PersistentVolumeClaim) {
			if claim == nil || claim.Spec.VolumeName == "" {
				return
			}
			volume, err := s.CoreV1().PersistentVolumes().Get(ctx, claim.Spec.VolumeName, metav1.GetOptions{})
			wrong := claim.Status.Phase == corev1.ClaimLost || err != nil || !volumes.IsVolumeBoundToClaim(volume, claim)
			if wrong && claimOf(&corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID}) != nil {
				s.t.Errorf("claim %s is %s with volume %s, whose claimRef is %v: %v", claim.Name, claim.Status.Phase, claim.Spec.VolumeName, volume.Spec.ClaimRef, err)
			}
		})
		if err := errors.Join(volumesErr, claimsErr); err != nil {
			return err
		}
		defer informer.Start(ctx, factory)()
		<-ctx.Done()
		return nil
	})
}

// volumeAdmin keeps as many volumes in each class as there are claims for them.
type volumeAdmin struct{ *scenario }

// step creates volumes and makes released ones available. Some are missing at first, so that claims
// compete for them.
func (u *volumeAdmin) step() { u.provide(u.rand.IntN(6)) }

func (u *volumeAdmin) provide(i int) {
	name := fmt.Sprint("v", i)
	switch volume := u.get(volumesPath + "/" + name); {
	case volume == nil && i < 3:
		u.try(http.MethodPost, volumesPath, volumeManifest(name, "", fmt.Sprint(3-i, "Gi"), ""))
	case volume == nil:
		u.try(http.MethodPost, volumesPath, volumeManifest(name, "disks", "1Gi", onNode(pick(u.scenario, "a", "b"))))
	}
	list, _ := u.CoreV1().PersistentVolumes().List(u.ctx, metav1.ListOptions{}) // converged reports an error
	for _, volume := range list.Items {
		if volume.Spec.CSI == nil && volume.Status.Phase == corev1.VolumeReleased {
			u.try(http.MethodPatch, volumesPath+"/"+volume.Name, fmt.Sprintf(`{"metadata": {"resourceVersion": %q}, "spec": {"claimRef": null}}`, volume.ResourceVersion))
		}
	}
}

// converged looks for volumes that have leaked: all must be available, or bound to a claim.
func (u *volumeAdmin) converged() (err error) {
	for i := range 6 {
		u.provide(i)
	}
	list, err := u.CoreV1().PersistentVolumes().List(u.ctx, metav1.ListOptions{})
	for _, volume := range list.Items {
		switch ref := volume.Spec.ClaimRef; {
		case ref == nil && volume.Status.Phase == corev1.VolumeAvailable && volume.Spec.CSI == nil:
		case ref != nil && volume.Status.Phase == corev1.VolumeBound && types.UID(u.uid(claimsPath+"/"+ref.Name)) == ref.UID &&
			u.field(claimsPath+"/"+ref.Name, "spec.volumeName") == volume.Name:
		default:
			err = errors.Join(err, fmt.Errorf("volume %s is %s with the claimRef %v", volume.Name, volume.Status.Phase, ref))
		}
	}
	return err
}

// claimUser creates and deletes a claim and a pod that uses it, in any order.
type claimUser struct {
	*scenario
	name, class string
}

func (u *claimUser) step() {
	switch u.rand.IntN(6) {
	case 0:
		u.try(http.MethodDelete, claimsPath+"/"+u.name, "")
	case 1:
		u.try(http.MethodDelete, podsPath+"/"+u.name, "")
	case 2:
		u.try(http.MethodDelete, podsPath+"/"+u.name, "")
		u.try(http.MethodDelete, claimsPath+"/"+u.name, "")
	default:
		u.ensure()
	}
}

func (u *claimUser) ensure() {
	if u.get(claimsPath+"/"+u.name) == nil {
		u.try(http.MethodPost, claimsPath, claimManifest(u.name, u.class, "1Gi", ""))
	}
	if u.get(podsPath+"/"+u.name) == nil {
		u.try(http.MethodPost, podsPath, barePod(u.name, `""`, using(u.name)))
	}
}

func (u *claimUser) converged() error {
	claim, pod := claimsPath+"/"+u.name, podsPath+"/"+u.name
	if u.get(claim) != nil && u.uid(claim) == "" {
		u.try(http.MethodDelete, pod, "") // it keeps the deleted claim
		return fmt.Errorf("claim %s is being deleted", u.name)
	}
	u.ensure()
	if bound, running := u.field(claim, "status.phase"), u.field(pod, "status.phase"); bound != "Bound" || running != "Running" {
		return fmt.Errorf("claim %s is %s, and its pod is %s: %s", u.name, bound, running, u.field(pod, "status.conditions"))
	}
	return nil
}
