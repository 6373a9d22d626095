package volumes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"

	"github.com/xebec-io/xebec/internal/kube/informer"
)

// watchBindings fails the test if a volume ever refers to a second claim, or a claim to a second
// volume, as seen from either side.
func (c cluster) watchBindings() (stop func()) {
	ctx, stop := context.WithCancel(c.Context())
	var (
		mu       sync.Mutex
		claimOf  = map[string]types.UID{}
		volumeOf = map[types.UID]string{}
	)
	bound := func(volume string, claim types.UID) {
		mu.Lock()
		defer mu.Unlock()
		if other, ok := claimOf[volume]; ok && other != claim {
			c.Errorf("volume %s was bound to the claims %s and %s", volume, other, claim)
		}
		if other, ok := volumeOf[claim]; ok && other != volume {
			c.Errorf("claim %s was bound to the volumes %s and %s", claim, other, volume)
		}
		claimOf[volume], volumeOf[claim] = claim, volume
	}
	factory := informers.NewSharedInformerFactory(c.API, 0)
	_, err := informer.Watch(ctx, factory.Core().V1().PersistentVolumes().Informer(), func(_, v *corev1.PersistentVolume) {
		if v != nil && v.Spec.ClaimRef != nil {
			bound(v.Name, v.Spec.ClaimRef.UID)
		}
	})
	c.must(err)
	_, err = informer.Watch(ctx, factory.Core().V1().PersistentVolumeClaims().Informer(), func(_, claim *corev1.PersistentVolumeClaim) {
		if claim == nil {
			return
		}
		c.claimUIDs.Store(string(claim.UID), nil)
		if claim.Spec.VolumeName != "" {
			bound(claim.Spec.VolumeName, claim.UID)
		}
		if claim.Status.Phase == corev1.ClaimLost {
			c.Errorf("claim %s has lost its volume", claim.Name)
		}
	})
	c.must(err)
	c.Cleanup(informer.Start(ctx, factory))
	return stop
}

// onlyVolumesOf returns an error unless exactly these claims exist, each with one PersistentVolume
// and one directory on its node, and there is no snapshot, mount or loop device. No pod may use them.
func (c cluster) onlyVolumesOf(want []string) error {
	claims, err := c.API.CoreV1().PersistentVolumeClaims("default").List(c.Context(), metav1.ListOptions{})
	if err != nil {
		return err
	}
	volumes, err := c.API.CoreV1().PersistentVolumes().List(c.Context(), metav1.ListOptions{})
	if err != nil {
		return err
	}
	var claimNames, owners, wantDirs, dirs []string
	for _, claim := range claims.Items {
		claimNames = append(claimNames, claim.Name)
	}
	for _, v := range volumes.Items {
		owners = append(owners, v.Spec.ClaimRef.Name)
		node := v.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0]
		wantDirs = append(wantDirs, filepath.Join(c.pool(node), "volumes", v.Name))
	}
	for _, node := range nodes {
		found, _ := filepath.Glob(filepath.Join(c.pool(node), "*", "*")) // fails only for a bad pattern
		dirs = append(dirs, found...)
	}
	return errors.Join(
		same("claims", claimNames, want),
		same("claims of the PersistentVolumes", owners, want),
		same("directories", dirs, wantDirs),
		same("mounts", c.mounts(), nil),
		same("loop devices", c.loopDevices(), nil),
	)
}

func same(what string, got, want []string) error {
	if got, want := slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)); !slices.Equal(got, want) {
		return fmt.Errorf("the %s are %q, want %q", what, got, want)
	}
	return nil
}

// pool returns the directory, on the host, in which the driver of a node keeps its data.
func (c cluster) pool(node string) string {
	return filepath.Join(c.Dir, node, "data", "kubelet", "plugins", driverName)
}

// mounts returns the nodes' mounts of CSI volumes.
func (c cluster) mounts() (found []string) {
	for _, node := range nodes {
		table, err := os.ReadFile(fmt.Sprintf("/proc/%d/mountinfo", c.Machine(node).PID))
		c.must(err)
		for line := range strings.Lines(string(table)) {
			if strings.Contains(line, driverName+"/") || strings.Contains(line, "kubernetes.io~csi") {
				found = append(found, node+": "+line)
			}
		}
	}
	return found
}

// loopDevices returns the loop devices that this cluster has attached. They are shared by all
// namespaces, so the path of an image does not tell whose it is. It has the UID of its claim until it
// is deleted, and a deleted one is this cluster's if it was not there at the start.
func (c cluster) loopDevices() (found []string) {
	for _, device := range attachedImages() {
		own := strings.Contains(device, "(deleted)") && !slices.Contains(c.foreignImages, device)
		c.claimUIDs.Range(func(uid, _ any) bool {
			own = own || strings.Contains(device, uid.(string))
			return !own
		})
		if own {
			found = append(found, device)
		}
	}
	return found
}

// attachedImages describes each loop device of this machine that has an image of the driver.
func attachedImages() (devices []string) {
	files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
	for _, file := range files {
		if path, _ := os.ReadFile(file); strings.Contains(string(path), driverName) { // it may have been detached
			devices = append(devices, file+": "+string(path))
		}
	}
	return devices
}
