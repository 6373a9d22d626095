package cluster

import (
	"testing"
)

// Of two deleted objects of each kind, the unused one is removed, and the other remains until it is
// no longer in use.
func TestStorageInUseStays(t *testing.T) {
	const classes = storagePath + "/volumeattributesclasses"
	c := start(t)
	c.node("one", "4")
	for _, name := range []string{"used", "idle"} {
		meta := "metadata: {name: " + name + "}\n"
		c.create(classes, meta+"driverName: example.com\nparameters: {speed: high}")
		c.create(volumesPath, volumeManifest(name, "", "1Gi", ""))
		c.create(claimsPath, claimManifest(name, "", "1Gi", map[string]string{"used": "volumeName: used,", "idle": "volumeName: none,"}[name]))
	}
	c.create(claimsPath, claimManifest("fast", "", "1Gi", "volumeAttributesClassName: used,"))
	c.await("the claim is bound", func() (bool, any) { return c.field(claimsPath+"/used", "status.phase") == "Bound", nil })
	c.create(podsPath, `
metadata: {name: user}
spec: {nodeName: one, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: used}}]}`)
	all := []string{claimsPath, volumesPath, classes}
	for _, path := range all {
		c.delete(path + "/used")
		c.delete(path + "/idle")
	}
	c.holds(claimsPath, "fast", "used")
	c.holds(volumesPath, "used")
	c.holds(classes, "used")
	c.delete(podsPath + "/user")
	c.delete(claimsPath + "/fast")
	for _, path := range all {
		c.holds(path)
	}
}
