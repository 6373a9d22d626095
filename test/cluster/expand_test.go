package cluster

import (
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

func TestResizingAClaim(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const classes = "/apis/storage.k8s.io/v1/storageclasses"
		resize := func(claim, size, wantError string) {
			t.Helper()
			patch := []byte(`{"spec":{"resources":{"requests":{"storage":"` + size + `"}}}}`)
			err := c.CoreV1().RESTClient().Patch(types.MergePatchType).AbsPath(claimsPath, claim).Body(patch).Do(c.ctx).Error()
			if (err == nil) != (wantError == "") || err != nil && !strings.Contains(err.Error(), wantError) {
				t.Errorf("resize %s to %s: got %v, want %q", claim, size, err, wantError)
			}
			time.Sleep(time.Second)
		}
		c.csiClaim("disk", "ReadWriteOnce")
		c.boundClaim("path", "ReadWriteOnce", "hostPath: {path: /data}")
		resize("disk", "2Gi", "must support resize") // the class does not exist
		c.create(classes, "metadata: {name: static}\nprovisioner: example.com")
		resize("disk", "2Gi", "must support resize")
		c.patch(classes+"/static", `{"allowVolumeExpansion":true}`)
		resize("disk", "500Mi", "can not be less than status.capacity")
		if c.hasEvent("ExternalExpanding") {
			t.Error("a claim is being expanded although every request was rejected")
		}

		resize("disk", "9Ti", "")
		c.told("disk", "ExternalExpanding", "driver example.com to expand the volume from 1Gi to 9Ti")
		resize("disk", "2Gi", "") // the way back from a size that the driver cannot provide
		c.told("disk", "ExternalExpanding", "from 1Gi to 2Gi")
		resize("path", "2Gi", "")
		c.told("path", "ExternalExpanding", "only CSI volumes can be expanded")
	})
}
