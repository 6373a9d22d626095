package cluster

import (
	"testing"
)

// Of two deleted objects of each kind, the unused one is removed, and the other remains until it is
// no longer in use.
func TestStorageInUseStays(t *testing.T) {
	const volumes, classes = "/api/v1/persistentvolumes", "/apis/storage.k8s.io/v1/volumeattributesclasses"
	c := start(t)
	c.node("one", "4")
	for _, name := range []string{"used", "idle"} {
		meta := "metadata: {name: " + name + "}\n"
		c.create(classes, meta+"driverName: example.com\nparameters: {speed: high}")
		c.create(volumes, meta+"spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /data}}")
		c.create(claimsPath, meta+"spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeAttributesClassName: used}")
	}
	c.patch(volumes+"/used/status", `{"status":{"phase":"Bound"}}`)
	c.create(podsPath, `
metadata: {name: user}
spec: {nodeName: one, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: used}}]}`)
	all := []string{claimsPath, volumes, classes}
	for _, path := range all {
		c.delete(path + "/used")
		c.delete(path + "/idle")
	}
	for _, path := range all {
		c.holds(path, "used")
	}
	c.delete(podsPath + "/user")
	c.patch(volumes+"/used/status", `{"status":{"phase":"Released"}}`)
	for _, path := range all {
		c.holds(path)
	}
}
