package sidecar

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/volumes/internal/driver"
	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/testing/waittest"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

// keeping returns the bound volume of a new claim on node a. The claim has a class of its name.
func (c *cluster) keeping(name, period string) *corev1.PersistentVolume {
	_, err := c.api.StorageV1().StorageClasses().Create(c.Context(), &storagev1.StorageClass{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{volumeid.KeepDeleted: period}}, Provisioner: driver.Name,
	}, metav1.CreateOptions{})
	c.must(err)
	claim := c.claim(name, name, "a", "1Mi")
	c.bind(claim)
	return c.awaitVolume(claim)
}

func (c *cluster) release(pv *corev1.PersistentVolume, ago time.Duration) {
	pv.Status.Phase, pv.Status.LastPhaseTransitionTime = corev1.VolumeReleased, new(metav1.NewTime(time.Now().Add(-ago)))
	_, err := c.api.CoreV1().PersistentVolumes().UpdateStatus(c.Context(), pv, metav1.UpdateOptions{})
	c.must(err)
}

func (c *cluster) awaitKept(pv *corev1.PersistentVolume) {
	c.Helper()
	waittest.Retry(c, func(ctx context.Context) error {
		events, err := c.api.CoreV1().Events("").List(ctx, metav1.ListOptions{FieldSelector: "reason=VolumeKept,involvedObject.name=" + pv.Name})
		if err == nil && len(events.Items) == 0 {
			return fmt.Errorf("the volume of claim %s is not kept", pv.Spec.ClaimRef.Name)
		}
		return err
	})
}

func TestReleasedVolumesAreKept(t *testing.T) {
	c := newCluster(t)
	a := c.addNode("a")
	for _, tc := range []struct {
		name, period string
		kept         bool
	}{
		{"absent", "", false}, {"zero", "0", false}, {"expired", "30m", false}, {"expiring", "1h2s", false},
		{"day", "1d", true}, {"invalid", "soon", true}, {"negative", "-1h", true}, {"no-class", "0", true},
	} {
		t.Log(tc.name)
		pv := c.keeping(tc.name, tc.period)
		if tc.name == "no-class" {
			c.must(c.api.StorageV1().StorageClasses().Delete(t.Context(), tc.name, metav1.DeleteOptions{}))
		}
		c.deleteClaim(tc.name)
		if c.release(pv, time.Hour); tc.kept {
			c.awaitKept(pv)
			a.awaitPool(1, 0)
			c.must(c.api.CoreV1().PersistentVolumes().Delete(t.Context(), pv.Name, metav1.DeleteOptions{}))
		}
		a.awaitPool(0, 0)
	}
	c.awaitWarning(`"soon", so the data is kept for a day`)
}

func TestEvictionSparesAVolumeWithAClaim(t *testing.T) {
	c := newCluster(t)
	a := c.addNode("a")
	clients, err := newClients(a.config.API, requestTimeout)
	c.must(err)
	s, pv := &sidecar{Config: a.config, clients: clients, events: &record.FakeRecorder{}}, c.keeping("data", "1d")
	if s.evict(t.Context(), pv.Name) {
		t.Fatal("a bound volume was evicted")
	}
	if c.release(pv, 0); s.evict(t.Context(), pv.Name) {
		t.Fatal("a volume was evicted in the middle of its binding")
	}
	c.deleteClaim("data")
	evicted := s.evict(t.Context(), pv.Name)
	if _, err := a.pool.Get(pool.Volumes, pv.Name); !evicted || !errors.Is(err, pool.ErrNotFound) {
		t.Errorf("evicted is %t, and the pool says %v", evicted, err)
	}
}
