package cluster

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// A new namespace gets its service account and CA bundle. A deleted one reports what blocks it.
func TestNamespace(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		namespaces := c.CoreV1().Namespaces()
		if _, err := namespaces.Create(c.ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "team"}}, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		maps := c.CoreV1().ConfigMaps("team")
		c.await("service account and authority", func() (bool, any) {
			_, err := c.CoreV1().ServiceAccounts("team").Get(c.ctx, "default", metav1.GetOptions{})
			if err != nil {
				return false, err
			}
			m, err := maps.Get(c.ctx, "kube-root-ca.crt", metav1.GetOptions{})
			return err == nil && m.Data["ca.crt"] == "the authority", err
		})
		held := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "held", Finalizers: []string{"example.com/hold"}}}
		if _, err := maps.Create(c.ctx, held, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
		if err := namespaces.Delete(c.ctx, "team", metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
		c.await("the namespace names what blocks it", func() (bool, any) {
			ns, err := namespaces.Get(c.ctx, "team", metav1.GetOptions{})
			if err != nil {
				return false, err
			}
			for _, condition := range ns.Status.Conditions {
				if condition.Type == corev1.NamespaceFinalizersRemaining && strings.Contains(condition.Message, "example.com/hold in 1 resource instances") {
					return true, nil
				}
			}
			return false, ns.Status
		})
		if _, err := maps.Patch(c.ctx, "held", types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{}); err != nil {
			t.Fatal(err)
		}
		c.await("the namespace goes", func() (bool, any) {
			_, err := namespaces.Get(c.ctx, "team", metav1.GetOptions{})
			return apierrors.IsNotFound(err), err
		})
	})
}

// Both forms of a service's endpoints follow its pods.
func TestEndpoints(t *testing.T) {
	c := start(t)
	c.node("one", "4")
	if _, err := c.AppsV1().Deployments("default").Create(c.ctx, newDeployment("web", "web:1", 2), metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	service := &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{{Port: 80, TargetPort: intstr.FromInt32(8080)}}},
	}
	if _, err := c.CoreV1().Services("default").Create(c.ctx, service, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	c.rolledOut("web")
	serve := func(pods int) func() (bool, any) {
		return func() (bool, any) {
			slices, err := c.DiscoveryV1().EndpointSlices("default").List(c.ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=web"})
			if err != nil {
				return false, err
			}
			ready := 0
			for _, slice := range slices.Items {
				for _, e := range slice.Endpoints {
					if *e.Conditions.Ready && *slice.Ports[0].Port == 8080 {
						ready++
					}
				}
			}
			endpoints, err := c.CoreV1().Endpoints("default").Get(c.ctx, "web", metav1.GetOptions{})
			if err != nil {
				return false, err
			}
			old := 0
			for _, subset := range endpoints.Subsets {
				old += len(subset.Addresses)
			}
			return ready == pods && old == pods, []int{ready, old}
		}
	}
	c.await("two endpoints", serve(2))
	if _, err := c.AppsV1().Deployments("default").Patch(c.ctx, "web", types.MergePatchType, []byte(`{"spec":{"replicas":1}}`), metav1.PatchOptions{}); err != nil {
		t.Fatal(err)
	}
	c.await("one endpoint", serve(1))
}

func TestRecreatedNamespaceIsNotEmptied(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const team = namespacesPath + "/team"
		c.create(namespacesPath, "metadata: {name: team}")
		c.create(team+"/secrets", "metadata: {name: held, finalizers: [example.com/hold]}")
		c.delete(team)
		time.Sleep(10 * time.Second)
		synctest.Wait() // for a pass of the controller that began at this very moment
		// The namespace goes and is recreated, while the controller's cache shows it as terminating.
		c.master.stall("namespaces")
		c.patch(team+"/secrets/held", `{"metadata":{"finalizers":null}}`)
		ns, err := c.CoreV1().Namespaces().Get(c.ctx, "team", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		ns.Spec.Finalizers = nil
		if _, err := c.CoreV1().Namespaces().Finalize(c.ctx, ns, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		c.await("the namespace is gone", func() (bool, any) { return c.get(team) == nil, nil })
		c.create(namespacesPath, "metadata: {name: team}")
		c.create(team+"/secrets", "metadata: {name: new}")
		time.Sleep(30 * time.Second)
		c.holds(team+"/secrets", "new")
	})
}

// Another master may admit an object before it learns that the namespace is terminating.
func TestNamespaceWaitsForLateObjects(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.create(namespacesPath, "metadata: {name: team}")
		c.delete(namespacesPath + "/team")
		time.Sleep(4 * time.Second)
		c.expect(namespacesPath+"/team", "status.phase", "Terminating")
		time.Sleep(2 * time.Second)
		c.expect(namespacesPath+"/team", "status.phase", "")
	})
}

// An object that is created and deleted between two lists causes no event, and must still be
// recreated.
func TestObjectsThatTheCacheNeverShows(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const team = namespacesPath + "/team"
		c.create(namespacesPath+"/default/endpoints", "metadata: {name: manual}\nsubsets: [{addresses: [{ip: 10.0.0.1}], ports: [{port: 80}]}]")
		time.Sleep(time.Second)
		resume := map[string]func(){}
		for _, resource := range []string{"serviceaccounts", "configmaps", "endpoints", "endpointslices"} {
			resume[resource] = c.master.stall(resource)
		}
		c.create(namespacesPath, "metadata: {name: team}")
		c.create(servicesPath, webService)
		c.create(servicesPath, "metadata: {name: manual}\nspec: {ports: [{port: 80}]}")
		time.Sleep(time.Second)
		collections := []string{
			team + "/serviceaccounts?fieldSelector=metadata.name=default",
			team + "/configmaps?fieldSelector=metadata.name=kube-root-ca.crt",
			namespacesPath + "/default/endpoints?fieldSelector=metadata.name=web",
			endpointSlicesPath + "?labelSelector=kubernetes.io/service-name=web",
			endpointSlicesPath + "?labelSelector=kubernetes.io/service-name=manual",
		}
		for _, collection := range collections {
			path, _, _ := strings.Cut(collection, "?")
			c.delete(path + "/" + c.names(collection)[0])
		}
		for resource := range resume {
			c.master.breakWatches(resource, true)
			resume[resource]()
		}
		time.Sleep(2 * time.Minute)
		for _, collection := range collections {
			if n := len(c.names(collection)); n != 1 {
				t.Errorf("%s has %d objects, want 1", collection, n)
			}
		}
	})
}

func TestSliceComesBackAfterLostCreateResponse(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		const ofWeb = endpointSlicesPath + "?labelSelector=kubernetes.io/service-name=web"
		c.master.injectOnce(http.MethodPost, "/endpointslices", fault{loseResponse: http.StatusGatewayTimeout})
		c.create(servicesPath, webService)
		time.Sleep(time.Minute)
		c.delete(endpointSlicesPath + "/" + c.names(ofWeb)[0])
		time.Sleep(5 * time.Second)
		if names := c.names(ofWeb); len(names) != 1 {
			t.Errorf("the service has the slices %v, want one", names)
		}
	})
}
