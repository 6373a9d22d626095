package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/charttest"
)

const smallClaim = "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}"

// lastChange makes an undo take back only its target's last change.
var lastChange time.Time

func pointInTime() time.Time {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return time.Now()
}

func TestUndoKeepsData(t *testing.T) {
	const volumes, volume = "/api/v1/persistentvolumes", "{metadata: {name: v}, spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /v}}}"
	ownedBy := func(c *cluster, name string) string {
		return fmt.Sprintf(`{"metadata": {"ownerReferences": [{"apiVersion": "v1", "kind": "ConfigMap", "controller": true, "name": %q, "uid": %q}]}}`,
			name, c.get(configMapsPath+"/"+name).GetUID())
	}
	simulateEach(t, map[string]func(*cluster){
		"a claim below two new owners": func(c *cluster) {
			c.createYAML(claimsPath, "{metadata: {name: old}, "+smallClaim+"}")
			c.createYAML(configMapsPath, "metadata: {name: top}")
			c.createYAML(configMapsPath, "metadata: {name: middle}")
			c.patch(configMapsPath+"/middle", ownedBy(c, "top"))
			c.patch(claimsPath+"/old", ownedBy(c, "middle"))
			c.undo(c.Rest, "configmaps/top", lastChange, "skip configmap/top [the older persistentvolumeclaim/old")
		},
		"the successor of a lost claim": func(c *cluster) {
			c.createYAML(volumes, volume)
			c.createYAML(claimsPath, "{metadata: {name: old}, "+smallClaim+"}")
			then := pointInTime()
			c.createYAML(claimsPath, "{metadata: {name: new}, "+smallClaim+"}")
			c.delete(claimsPath + "/old")
			c.delete(volumes + "/v")
			c.undo(c.Rest, "namespaces/default", then, "skip persistentvolumeclaim/new [it may have the only copy", "skip persistentvolumeclaim/old")
		},
		"the owners of that successor": func(c *cluster) {
			c.createYAML(volumes, volume)
			c.createYAML(claimsPath, "{metadata: {name: old}, "+smallClaim+"}")
			then := pointInTime()
			c.createYAML(claimsPath, "{metadata: {name: new}, "+smallClaim+"}")
			for _, name := range []string{"top", "middle", "other"} {
				c.createYAML(configMapsPath, "metadata: {name: "+name+"}")
			}
			c.patch(configMapsPath+"/middle", ownedBy(c, "top"))
			c.patch(claimsPath+"/new", ownedBy(c, "middle"))
			c.delete(claimsPath + "/old")
			c.delete(volumes + "/v")
			c.undo(c.Rest, "namespaces/default", then, "delete configmap/other", "skip configmap/middle [it owns persistentvolumeclaim/new",
				"skip configmap/top [it owns persistentvolumeclaim/new", "skip persistentvolumeclaim/new", "skip persistentvolumeclaim/old")
			c.wantField(claimsPath+"/new", "metadata.name", "new")
		},
		"a claim that was bound after the point": func(c *cluster) {
			c.createYAML(claimsPath, "{metadata: {name: data}, "+smallClaim+"}")
			then := pointInTime()
			c.createYAML(volumes, volume)
			for range 2 {
				c.delete(claimsPath + "/data")
				c.undo(c.Rest, "persistentvolumeclaims/data", then, "create persistentvolumeclaim/data")
				c.wantField(claimsPath+"/data", "spec.volumeName", "v")
			}
		},
		"an object that was replaced": func(c *cluster) {
			c.createYAML(configMapsPath, "{metadata: {name: m}, data: {k: old}}")
			c.delete(configMapsPath + "/m")
			c.createYAML(configMapsPath, "{metadata: {name: m}, data: {k: new}, immutable: true}")
			c.undo(c.Rest, "configmaps/m", lastChange, "replace configmap/m")
			c.undo(c.Rest, "configmaps/m", lastChange, "update configmap/m")
			c.wantField(configMapsPath+"/m", "data.k", "new")

			// A deletion and its undo are no replacement.
			c.delete(configMapsPath + "/m")
			c.undo(c.Rest, "configmaps/m", lastChange, "create configmap/m")
			c.undo(c.Rest, "configmaps/m", lastChange, "delete configmap/m")
		},
		"another tenant's namespace": func(c *cluster) {
			c.createYAML("/api/v1/namespaces", "metadata: {name: shop}")
			then := pointInTime()
			c.delete("/api/v1/namespaces/shop")
			time.Sleep(time.Minute)
			c.do(c.CoreV1().RESTClient().Post().RequestURI("/api/v1/namespaces?fieldManager=xebec-undo").
				SetHeader("Content-Type", "application/yaml").Body([]byte("metadata: {name: shop}")))
			for _, point := range []time.Time{then, lastChange} {
				if _, _, err := c.planUndo(c.Rest, "namespaces/shop", point); err == nil || !strings.Contains(err.Error(), "--merge") {
					c.t.Errorf("got %v, want a demand for --merge", err)
				}
			}
		},
	})
}

func TestUndoAfterOtherChanges(t *testing.T) {
	const definitions, widgets = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "/apis/example.com/v1/namespaces/default/widgets"
	const schema = `"schema": {"openAPIV3Schema": {"type": "object", "properties": {"size": {"type": "integer"}, "color": {"type": "string", "default": "red"}}}}`
	changeDefinition := func(c *cluster, versions string) {
		c.createYAML(definitions, charttest.CRD("Widget"))
		c.createYAML(widgets, "{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}, size: 1}")
		c.patch(widgets+"/w", `{"size": 2}`)
		c.patch(definitions+"/widgets.example.com", `{"spec": {"versions": [`+versions+`]}}`)
		c.undo(c.Rest, "widgets.example.com/w", lastChange, "update widget/w [] [size: 2 -> 1]")
	}
	simulateEach(t, map[string]func(*cluster){
		"a new default": func(c *cluster) {
			changeDefinition(c, `{"name": "v1", "served": true, "storage": true, `+schema+`}`)
		},
		"a version that is no longer served": func(c *cluster) {
			changeDefinition(c, `{"name": "v1", "served": false, "storage": false, `+schema+`}, {"name": "v2", "served": true, "storage": true, `+schema+`}`)
		},
		"a later limit on claims": func(c *cluster) {
			const shop = "/api/v1/namespaces/shop"
			c.createYAML("/api/v1/namespaces", "metadata: {name: shop}")
			c.createYAML(shop+"/persistentvolumeclaims", "{metadata: {name: data}, "+smallClaim+"}")
			c.createYAML(shop+"/limitranges", "{metadata: {name: l}, spec: {limits: [{type: PersistentVolumeClaim, min: {storage: 2Gi}}]}}")
			c.delete(shop)
			time.Sleep(time.Minute)
			c.undo(c.Rest, "namespaces/shop", lastChange, "create namespace/", "create limitrange/", "create serviceaccount/", "create persistentvolumeclaim/",
				`persistentvolumeclaim/data: persistentvolumeclaims "data" is forbidden`)
			c.delete(shop + "/limitranges/l")
			c.undo(c.Rest, "namespaces/shop", lastChange, "create persistentvolumeclaim/data")
		},
		"one node port is taken": func(c *cluster) {
			c.createYAML(servicesPath, "{metadata: {name: a}, spec: {type: LoadBalancer, externalTrafficPolicy: Local, healthCheckNodePort: 30001, ports: [{port: 80, nodePort: 30002}]}}")
			c.createYAML(servicesPath, "{metadata: {name: b}, spec: {type: NodePort, ports: [{port: 80, nodePort: 30003}]}}")
			c.delete(servicesPath + "/a")
			time.Sleep(time.Second)
			c.patch(servicesPath+"/b", `{"spec": {"ports": [{"port": 80, "nodePort": 30002}]}}`)
			c.undo(c.Rest, "services/a", lastChange, "create service/a", "service/a: it gets")
			c.wantField(servicesPath+"/a", "spec.healthCheckNodePort", 30001)
		},
		"a token was deleted with its account": func(c *cluster) {
			const accounts = "/api/v1/namespaces/default/serviceaccounts"
			c.createYAML(accounts, "metadata: {name: app}")
			c.createYAML(secretsPath, fmt.Sprintf("{type: kubernetes.io/service-account-token, metadata: {name: token, annotations: "+
				"{kubernetes.io/service-account.name: app, kubernetes.io/service-account.uid: %s}}}", c.get(accounts+"/app").GetUID()))
			c.delete(accounts + "/app")
			c.delete(secretsPath + "/token") // This cluster has no token controller.
			c.undo(c.Rest, "serviceaccounts/app", lastChange, "create serviceaccount/app", "create secret/token")
		},
		"another pod has the name of a finished one": func(c *cluster) {
			c.createYAML(podsPath, "{metadata: {name: p}, spec: {containers: [{name: first, image: i}]}}")
			c.patch(podsPath+"/p/status", `{"status": {"phase": "Succeeded"}}`)
			then := pointInTime()
			c.delete(podsPath + "/p")
			c.createYAML(podsPath, "{metadata: {name: p}, spec: {containers: [{name: second, image: i}]}}")
			c.undo(c.Rest, "pods/p", then, "skip pod/p [it had finished")
		},
	})
}

// By these times, `xebec why` knows that a pod's log may have a value that it cannot hide.
func TestUndoDatesTheFieldsThatItWrites(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.createYAML(secretsPath, "{metadata: {name: db}, stringData: {password: first}}")
		c.patch(secretsPath+"/db", `{"stringData": {"password": "second"}}`)
		before := pointInTime()
		c.undo(c.Rest, "secrets/db", lastChange, "update secret/db")
		if managers := c.get(secretsPath + "/db").GetManagedFields(); len(managers) != 1 || !managers[0].Time.After(before) {
			t.Errorf("got %v, want one manager after %v", managers, before)
		}
	})
}

func simulateEach(t *testing.T, tests map[string]func(*cluster)) {
	for name, test := range tests {
		t.Run(name, func(t *testing.T) { simulate(t, func(_ *testing.T, c *cluster) { test(c) }) })
	}
}
