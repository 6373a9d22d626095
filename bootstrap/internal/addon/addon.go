// Package addon installs the applications that come with a cluster. Each is one manifest and one
// variable below.
package addon

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

//go:embed *.yaml
var manifests embed.FS

// Addon is a manifest with one Deployment in it.
type Addon struct{ file, namespace, deployment string }

// The add-ons.
var (
	DNS     = Addon{"dns.yaml", metav1.NamespaceSystem, "coredns"}
	Example = Addon{"hello.yaml", metav1.NamespaceDefault, "hello"}
)

// Install creates the objects that are missing. Existing ones stay as they are, since the user may
// have changed them. If the cluster has nodes, it waits until the Deployment is available.
func (a Addon) Install(ctx context.Context, config *rest.Config, c phase.Cluster, nodes int) error {
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	objects, err := a.Objects(c, nodes)
	if err != nil {
		return err
	}
	for _, o := range objects {
		resource, _ := meta.UnsafeGuessKindToResource(o.GroupVersionKind()) // all have regular plurals
		kind := client.Resource(resource).Namespace(cmp.Or(o.GetNamespace(), a.namespace))
		err := wait.Until(ctx, phase.ReadyTimeout, func(ctx context.Context) error {
			// Creating a Service again would fail for its address, not with AlreadyExists.
			if _, err := kind.Get(ctx, o.GetName(), metav1.GetOptions{}); !apierrors.IsNotFound(err) {
				return err
			}
			_, err := kind.Create(ctx, o, metav1.CreateOptions{})
			return err
		})
		if err != nil {
			return fmt.Errorf("create %s %s: %w", o.GetKind(), o.GetName(), err)
		}
	}
	if nodes == 0 {
		return nil
	}
	k, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	err = wait.Until(ctx, phase.ReadyTimeout, func(ctx context.Context) error {
		d, err := k.AppsV1().Deployments(a.namespace).Get(ctx, a.deployment, metav1.GetOptions{})
		if err != nil {
			return err
		}
		return available(d)
	})
	if err != nil {
		return fmt.Errorf("%w (see: xebec kubectl -n %s describe pods)", err, a.namespace)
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

// Objects returns the manifest's objects with the cluster's values in them.
func (a Addon) Objects(c phase.Cluster, nodes int) ([]*unstructured.Unstructured, error) {
	raw, err := manifests.ReadFile(a.file)
	if err != nil {
		return nil, err
	}
	text := strings.NewReplacer(
		"$IMAGE", release.Image(),
		"$DNS_ADDRESS", c.DNSAddress().String(),
		"$DNS_REPLICAS", strconv.Itoa(min(max(nodes, 1), dnsReplicas)),
		"$CLUSTER_DOMAIN", c.Domain,
	).Replace(string(raw))
	var list []*unstructured.Unstructured
	decoder := yaml.NewYAMLOrJSONDecoder(strings.NewReader(text), 4096)
	for {
		o := &unstructured.Unstructured{}
		err := decoder.Decode(o)
		if errors.Is(err, io.EOF) {
			return list, nil
		}
		if err != nil {
			return nil, fmt.Errorf("add-on %s: %w", a.file, err)
		}
		list = append(list, o)
	}
}
