package api

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	appsPath = "/apis/apps/v1/namespaces/" + namespace
	replicas = 50 // of each Deployment
)

func appName(n int) string { return fmt.Sprint("app-", n) }

// template differs for each application.
func template(name string) (*metav1.LabelSelector, corev1.PodTemplateSpec) {
	p, labels := newPod(name), map[string]string{"app": name}
	p.Spec.NodeName, p.Spec.Containers[0].Image = "", "example.com/shop/"+name+":1"
	// Their variables would make each pod's start depend on the number of Services.
	p.Spec.EnableServiceLinks = new(false)
	return &metav1.LabelSelector{MatchLabels: labels}, corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels, Annotations: p.Annotations}, Spec: p.Spec}
}

func createDeployment(name string, replicas int32) request {
	d := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: appsv1.DeploymentSpec{Replicas: &replicas}}
	d.Spec.Selector, d.Spec.Template = template(name)
	return post(appsPath+"/deployments", d)
}

// deploy adds Deployments, each with a Service, until there are so many, and waits for their pods.
func deploy(total int) load {
	return func(ctx context.Context, c *cluster) (bench.Sample, error) {
		first, added := c.deployments, c.scaled(total)-c.deployments
		c.deployments += added
		return c.timed(added*replicas, func() error {
			err := c.each(ctx, 2*added, func(n int) request {
				name := appName(first + n/2)
				if n%2 == 0 {
					return createDeployment(name, replicas)
				}
				return post(corePath+"/services", &corev1.Service{
					ObjectMeta: metav1.ObjectMeta{Name: name},
					Spec:       corev1.ServiceSpec{Selector: map[string]string{"app": name}, Ports: []corev1.ServicePort{{Port: 8080}}},
				})
			})
			if err != nil {
				return err
			}
			return c.awaitRollouts(ctx)
		})
	}
}

func (c *cluster) awaitRollouts(ctx context.Context) error {
	for n := range c.deployments {
		if err := c.awaitRollout(ctx, appName(n)); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) awaitRollout(ctx context.Context, name string) error {
	return c.poll(ctx, func() (bool, error) {
		var d appsv1.Deployment
		if err := c.admins[0].do(ctx, request{path: appsPath + "/deployments/" + name, into: &d}); err != nil {
			return false, err
		}
		s, want := d.Status, *d.Spec.Replicas
		return s.ObservedGeneration == d.Generation && s.Replicas == want && s.UpdatedReplicas == want && s.AvailableReplicas == want, nil
	})
}

func updateDeployments(ctx context.Context, c *cluster) (bench.Sample, error) {
	if c.deployments == 0 {
		if _, err := deploy(200)(ctx, c); err != nil {
			return bench.Sample{}, err
		}
	}
	return c.timed(c.deployments*replicas, func() error {
		err := c.each(ctx, c.deployments, func(n int) request {
			return request{method: http.MethodPatch, path: appsPath + "/deployments/" + appName(n), patch: `{"spec":{"template":{"metadata":{"labels":{"version":"2"}}}}}`}
		})
		if err != nil {
			return err
		}
		return c.awaitRollouts(ctx)
	})
}

func startDaemonSet(ctx context.Context, c *cluster) (bench.Sample, error) {
	set := &appsv1.DaemonSet{ObjectMeta: metav1.ObjectMeta{Name: "agent"}}
	set.Spec.Selector, set.Spec.Template = template(set.Name)
	return c.timed(c.nodes, func() error {
		if err := c.admins[0].do(ctx, post(appsPath+"/daemonsets", set)); err != nil {
			return err
		}
		return c.poll(ctx, func() (bool, error) {
			err := c.admins[0].do(ctx, request{path: appsPath + "/daemonsets/agent", into: set})
			return int(set.Status.NumberReady) == c.nodes, err
		})
	})
}

func deleteNamespace(objects int) load {
	return func(ctx context.Context, c *cluster) (bench.Sample, error) {
		const path = "/api/v1/namespaces"
		err := c.admins[0].do(ctx, post(path, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "doomed"}}))
		if err == nil {
			err = c.each(ctx, c.scaled(objects), func(n int) request {
				return post(path+"/doomed/configmaps", &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: appName(n)}, Data: map[string]string{"key": "value"}})
			})
		}
		if err != nil {
			return bench.Sample{}, err
		}
		return c.timed(c.scaled(objects), func() error {
			if err := c.admins[0].do(ctx, request{method: http.MethodDelete, path: path + "/doomed"}); err != nil {
				return err
			}
			return c.poll(ctx, func() (bool, error) {
				var left corev1.NamespaceList
				err := c.admins[0].do(ctx, request{path: path + "?fieldSelector=metadata.name%3Ddoomed", into: &left})
				return len(left.Items) == 0, err
			})
		})
	}
}

// replacePods deletes 100 pods a second for 20 times the duration of a load, whether or not the
// servers keep up. Its latencies are those of the deletions.
func replacePods(ctx context.Context, c *cluster) (bench.Sample, error) {
	const interval = 10 * time.Millisecond
	var victims corev1.PodList
	// Pods are ordered by name, so those of one page belong to few Deployments. Take some of each.
	for n, want := 0, max(1, int(20*c.duration/interval)); n < c.deployments && len(victims.Items) < want; n++ {
		var some corev1.PodList
		if err := c.admins[0].do(ctx, request{path: fmt.Sprintf("%s?labelSelector=app%%3D%s&limit=%d", podsPath, appName(n), max(10, want/c.deployments)), into: &some}); err != nil {
			return bench.Sample{}, err
		}
		victims.Items = append(victims.Items, some.Items...)
	}
	return c.servers.Measure(func() (bench.Outcome, error) {
		var mu sync.Mutex
		var latencies []time.Duration
		deleting, limited := errgroup.WithContext(ctx)
		start := time.Now()
		for i, p := range victims.Items {
			due := start.Add(time.Duration(i) * interval)
			if !wait.For(limited, time.Until(due)) {
				break
			}
			deleting.Go(func() error {
				err := c.client(i).do(limited, request{method: http.MethodDelete, path: podsPath + "/" + p.Name})
				mu.Lock()
				defer mu.Unlock()
				latencies = append(latencies, time.Since(due))
				return err
			})
		}
		err := deleting.Wait()
		if err == nil {
			err = c.awaitRollouts(ctx)
		}
		return bench.Outcome{Operations: len(latencies), Latencies: latencies}, err
	})
}
