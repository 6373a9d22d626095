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

func TestDroppedProtectionIsRestored(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addClaim("data", "", "1Gi", "")
		c.patch(claimsPath+"/data", `{"metadata": {"finalizers": null}}`)
		moment()
		c.expect(claimsPath+"/data", "metadata.finalizers", "[kubernetes.io/pvc-protection]")
	})
}

func TestEphemeralVolumeProtectsOnlyItsOwnClaim(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.node("a", "4")
		c.addClaim("job-v", "", "1Gi", "")
		c.create(podsPath, barePod("job", "a", ephemeralVolume))
		c.delete(claimsPath + "/job-v")
		moment()
		c.expectContains(claimsPath+"/job-v", "metadata.ownerReferences", c.uid(podsPath+"/job"))
	})
}

func TestUnusedCondition(t *testing.T) {
	withVolumes(t, func(c *cluster) {
		c.addClaim("data", "instant", "1Gi", "")
		c.expectContains(claimsPath+"/data", "status.conditions", "status:True type:Unused")
		c.createPods(using("data"), "job")
		c.expectContains(claimsPath+"/data", "status.conditions", "status:False type:Unused")
		c.finish("job")
		c.expectContains(claimsPath+"/data", "status.conditions", "status:True type:Unused")
	})
}
