package cluster

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// ownedBy returns the ownerReferences field for a dependent of the object at path.
func (c *cluster) ownedBy(path string) string {
	c.t.Helper()
	owner := c.get(path)
	return fmt.Sprintf("ownerReferences: [{apiVersion: %s, kind: %s, name: %s, uid: %s, controller: true, blockOwnerDeletion: true}]",
		owner.GetAPIVersion(), owner.GetKind(), owner.GetName(), owner.GetUID())
}

const (
	definitionsPath = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	poolsPath       = "/apis/example.com/v1/namespaces/default/pools"
)

// definePools installs a custom resource with a scale subresource.
func (c *cluster) definePools() {
	c.t.Helper()
	c.create(definitionsPath, `
metadata: {name: pools.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: pools, kind: Pool}
  versions:
  - {name: v1, served: true, storage: true, schema: &any {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}},
     subresources: {scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}}
  - {name: v1beta1, served: true, storage: false, schema: *any}`)
	c.await("pools are served", func() (bool, any) { return c.get(poolsPath) != nil, nil })
}

func pool(name string, replicas int) string {
	return fmt.Sprintf("apiVersion: example.com/v1\nkind: Pool\nmetadata: {name: %s}\nspec: {replicas: %d}", name, replicas)
}

// A copy of a dependent in another namespace has no owner there. That implies nothing about the
// original's owner, whether the graph has that owner or not.
func TestOwnerReferenceAcrossNamespaces(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const copies = namespacesPath + "/kube-public/secrets"
		for _, name := range []string{"known", "unknown"} {
			if name == "unknown" {
				c.master.stall("configmaps")
			}
			c.create(configMapsPath, "metadata: {name: "+name+"}")
			time.Sleep(time.Second)
			dependent := "metadata: {name: " + name + ", " + c.ownedBy(configMapsPath+"/"+name) + "}"
			c.create(copies, dependent)
			time.Sleep(time.Second)
			c.create(secretsPath, dependent)
			time.Sleep(time.Second)
			c.expect(copies+"/"+name, "metadata.name", "")
			c.expect(secretsPath+"/"+name, "metadata.name", name)
		}
		if len(c.names(namespacesPath+"/kube-public/events?fieldSelector=reason=OwnerRefInvalidNamespace")) == 0 {
			t.Error("no event explains why the copy was deleted")
		}
	})
}

// The API server responds with 404 for a version that it does not serve, although the owner exists.
func TestOwnerOfUnservedVersionIsNotAbsent(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.definePools()
		c.master.stall("pools")
		time.Sleep(35 * time.Second) // the collector discovers the resource
		c.create(poolsPath, pool("p", 0))
		c.do(c.CoreV1().RESTClient().Patch(types.JSONPatchType).AbsPath(definitionsPath + "/pools.example.com").
			Body([]byte(`[{"op":"replace","path":"/spec/versions/1/served","value":false}]`)))
		time.Sleep(time.Second)
		c.create(secretsPath, "metadata: {name: s, "+strings.Replace(c.ownedBy(poolsPath+"/p"), "/v1", "/v1beta1", 1)+"}")
		time.Sleep(time.Minute)
		c.holds(secretsPath, "s")
	})
}

func TestOrphaningFindsDependentsThatTheGraphLacks(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		resume := c.master.stall("secrets")
		c.create(configMapsPath, "metadata: {name: owner}")
		c.create(secretsPath, "metadata: {name: s, "+c.ownedBy(configMapsPath+"/owner")+"}")
		c.deleteWith(configMapsPath+"/owner", metav1.DeletePropagationOrphan)
		time.Sleep(time.Second)
		resume()
		time.Sleep(time.Second)
		c.expect(configMapsPath+"/owner", "metadata.name", "")
		c.holds(secretsPath, "s")
	})
}

// While one resource cannot be listed across all namespaces, orphaning still works, and a foreground
// deletion still waits for dependents of that resource.
func TestDeletionWhileAResourceIsNotSynced(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.master.stop()
		c.master.inject(func(r *http.Request) (f fault) {
			if r.URL.Path == "/api/v1/secrets" && strings.Contains(r.Header.Get("Accept"), "PartialObjectMetadata") {
				f.reject = http.StatusInternalServerError
			}
			return f
		})
		c.master.start()
		for name, policy := range map[string]metav1.DeletionPropagation{"orphan": metav1.DeletePropagationOrphan, "foreground": metav1.DeletePropagationForeground} {
			c.create(configMapsPath, "metadata: {name: "+name+"}")
			c.create(secretsPath, "metadata: {name: "+name+", "+c.ownedBy(configMapsPath+"/"+name)+"}")
			c.deleteWith(configMapsPath+"/"+name, policy)
		}
		time.Sleep(time.Minute)
		c.holds(configMapsPath, "foreground", "kube-root-ca.crt")
		c.master.inject(nil)
		c.holds(configMapsPath, "kube-root-ca.crt")
		c.holds(secretsPath, "orphan")
	})
}
