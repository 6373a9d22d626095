package addon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/kube/manifest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
	"github.com/xebec-io/xebec/network"
)

const fieldManager = "xebec-addons"

// Install creates the missing objects and rules of add-ons. Existing ones stay as they are, since the
// user may have changed them. If the cluster has nodes, it waits until the pods are available.
func Install(ctx context.Context, config *rest.Config, c phase.Cluster, nodes int, addons ...Addon) error {
	config = rest.CopyConfig(config)
	config.QPS = -1
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	k, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	var all []*unstructured.Unstructured
	for _, a := range addons {
		if a == LoadBalancer {
			configure := func(ctx context.Context) error { return configureLoadBalancer(ctx, k, c.LoadBalancerAddresses) }
			if err := wait.Until(ctx, phase.ReadyTimeout, configure); err != nil {
				return fmt.Errorf("configure the load balancer: %w", err)
			}
			continue
		}
		objects, err := a.Objects(c, nodes)
		if err != nil {
			return err
		}
		all = append(all, objects...)
	}
	// Without the snapshots add-on, the snapshot API is the user's to install and to configure.
	if !slices.Contains(addons, Snapshots) {
		all = slices.DeleteFunc(all, func(o *unstructured.Unstructured) bool { return o.GetKind() == "VolumeSnapshotClass" })
	}
	if !slices.Contains(addons, GatewayAPI) {
		all = slices.DeleteFunc(all, func(o *unstructured.Unstructured) bool { return o.GetKind() == "GatewayClass" })
	}
	for _, o := range all {
		if err := wait.Until(ctx, phase.ReadyTimeout, func(ctx context.Context) error {
			if isRole(o) { // It may be left from an earlier release.
				return addRules(ctx, client, o)
			}
			return create(ctx, client, o)
		}); err != nil {
			return fmt.Errorf("create %s %s: %w", o.GetKind(), o.GetName(), err)
		}
	}
	if c.WithoutProxy {
		return nil // The pods cannot reach the API yet.
	}
	// Pods cannot start before the user has installed a CNI plugin. An error shows in the waits below.
	some, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{Limit: 1})
	if nodes == 0 || err == nil && len(some.Items) > 0 && network.ModeOf(&some.Items[0]) == network.None {
		return nil
	}
	for _, o := range all {
		if err := wait.Until(ctx, phase.ReadyTimeout, func(ctx context.Context) error { return ready(ctx, k, o) }); err != nil {
			return fmt.Errorf("%s: %w (see: xebec kubectl -n %s describe pods)", o.GetName(), err, o.GetNamespace())
		}
	}
	return nil
}

func create(ctx context.Context, client dynamic.Interface, o *unstructured.Unstructured) error {
	kind := manifest.Client(client, o)
	// Creating a Service again would fail for its address, not with AlreadyExists.
	if old, err := kind.Get(ctx, o.GetName(), metav1.GetOptions{}); err == nil {
		return disown(ctx, kind, old)
	} else if !apierrors.IsNotFound(err) {
		return err
	}
	if isDefaultClass(*o) {
		// The newest default class wins, so ours would displace one that the user has chosen.
		classes, err := kind.List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		// As the default, our IngressClass would also take another controller's classless Ingresses.
		if o.GetKind() == "IngressClass" && len(classes.Items) == 0 {
			if classes, err = client.Resource(manifest.Resource(o).GroupVersion().WithResource("ingresses")).List(ctx, metav1.ListOptions{Limit: 1}); err != nil {
				return err
			}
		}
		if slices.ContainsFunc(classes.Items, isDefaultClass) || o.GetKind() == "IngressClass" && len(classes.Items) > 0 {
			annotations := o.GetAnnotations()
			maps.DeleteFunc(annotations, func(key, _ string) bool { return key != volumeid.KeepDeleted })
			o.SetAnnotations(annotations)
		}
	}
	created, err := kind.Create(ctx, o, metav1.CreateOptions{FieldManager: fieldManager})
	if err != nil {
		return err
	}
	return disown(ctx, kind, created)
}

func isDefaultClass(o unstructured.Unstructured) bool {
	return o.GetAnnotations()[strings.ToLower(o.GetKind())+".kubernetes.io/is-default-class"] == "true"
}

func ready(ctx context.Context, k kubernetes.Interface, o *unstructured.Unstructured) error {
	switch o.GetKind() {
	case "Deployment":
		d, err := k.AppsV1().Deployments(o.GetNamespace()).Get(ctx, o.GetName(), metav1.GetOptions{})
		if err != nil {
			return err
		}
		return available(d)
	case "Ingress":
		i, err := k.NetworkingV1().Ingresses(o.GetNamespace()).Get(ctx, o.GetName(), metav1.GetOptions{})
		if err == nil && len(i.Status.LoadBalancer.Ingress) == 0 {
			return errors.New("the Ingress has no address: another LoadBalancer may have port 80 or 443")
		} else if err != nil {
			return err
		}
		// The first ready proxy gives it an address, but users are told to ask a certain node.
		proxy, err := k.AppsV1().DaemonSets(metav1.NamespaceSystem).Get(ctx, ingressName, metav1.GetOptions{})
		if err == nil && proxy.Status.NumberReady < proxy.Status.DesiredNumberScheduled {
			return fmt.Errorf("%d of %d ingress proxies are ready", proxy.Status.NumberReady, proxy.Status.DesiredNumberScheduled)
		}
		return err
	case "DaemonSet":
		// One pod shows that the add-on works. The others may be on nodes that are down.
		d, err := k.AppsV1().DaemonSets(o.GetNamespace()).Get(ctx, o.GetName(), metav1.GetOptions{})
		if err == nil && (d.Status.ObservedGeneration == 0 || d.Status.NumberAvailable == 0 && d.Status.DesiredNumberScheduled > 0) {
			return fmt.Errorf("none of %d pods is available", d.Status.DesiredNumberScheduled)
		}
		return err
	}
	return nil
}

func available(d *appsv1.Deployment) error {
	if d.Status.ObservedGeneration == d.Generation && d.Status.AvailableReplicas == *d.Spec.Replicas {
		return nil
	}
	for _, condition := range d.Status.Conditions {
		if condition.Type == appsv1.DeploymentAvailable && condition.Status != corev1.ConditionTrue {
			return fmt.Errorf("%d of %d pods are available: %s", d.Status.AvailableReplicas, *d.Spec.Replicas, condition.Message)
		}
	}
	return fmt.Errorf("%d of %d pods are available", d.Status.AvailableReplicas, *d.Spec.Replicas)
}
