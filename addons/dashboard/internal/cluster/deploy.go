package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/dynamic"
)

// Application is the content of the form that deploys an image.
type Application struct {
	Namespace string          `json:"namespace"`
	Name      string          `json:"name"`
	Image     string          `json:"image"`
	Replicas  int32           `json:"replicas"`
	Args      []string        `json:"args"`
	Env       []corev1.EnvVar `json:"env"`
	Port      int32           `json:"port"` // of the container; 0: no Service
	Host      string          `json:"host"` // empty: no Ingress
}

// Deploy creates the application's Deployment, Service and Ingress. It tries all of them in a dry run
// first, and deletes what it has created if a later one fails all the same.
func (c *Client) Deploy(ctx context.Context, app Application) error {
	switch {
	case app.Namespace == "" || app.Name == "" || app.Image == "":
		return badRequest("a namespace, a name and an image are required")
	case app.Host != "" && app.Port == 0:
		return badRequest("a host name needs the port that the container listens on")
	}
	var objects []*unstructured.Unstructured
	for _, typed := range app.objects() {
		if d, ok := typed.(*appsv1.Deployment); ok {
			c.fitPodSecurity(ctx, d)
		}
		content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(typed)
		if err != nil {
			return err
		}
		o := &unstructured.Unstructured{Object: content}
		if _, err := c.resourceOf(o).Create(ctx, o, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); err != nil {
			return err
		}
		objects = append(objects, o)
	}
	for i, o := range objects {
		created, err := c.resourceOf(o).Create(ctx, o, metav1.CreateOptions{FieldManager: fieldManager})
		if err != nil {
			return errors.Join(err, c.deleteAll(ctx, objects[:i]))
		}
		objects[i] = created
	}
	return nil
}

// fitPodSecurity drops the container's privileges if the namespace would reject it otherwise. Only
// a dry run tells, because the level may be the masters' default.
func (c *Client) fitPodSecurity(ctx context.Context, d *appsv1.Deployment) {
	pod := &corev1.Pod{ObjectMeta: d.ObjectMeta, Spec: d.Spec.Template.Spec}
	_, err := c.typed.CoreV1().Pods(d.Namespace).Create(ctx, pod, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err != nil && strings.Contains(err.Error(), "violates PodSecurity") {
		d.Spec.Template.Spec.Containers[0].SecurityContext = &corev1.SecurityContext{
			RunAsNonRoot: new(true), RunAsUser: new(int64(65532)), AllowPrivilegeEscalation: new(false),
			Capabilities:   &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
			SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
		}
	}
}

func (c *Client) deleteAll(ctx context.Context, objects []*unstructured.Unstructured) (errs error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	for _, o := range objects {
		options := metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(o.GetUID()))}
		if err := c.resourceOf(o).Delete(ctx, o.GetName(), options); err != nil {
			errs = errors.Join(errs, fmt.Errorf("the new %s is left and has to be deleted: %w", o.GetKind(), err))
		}
	}
	return errs
}

func (c *Client) resourceOf(o *unstructured.Unstructured) dynamic.ResourceInterface {
	resource, _ := meta.UnsafeGuessKindToResource(o.GroupVersionKind()) // all three have regular plurals
	return c.dynamic.Resource(resource).Namespace(o.GetNamespace())
}

func (app Application) objects() []runtime.Object {
	labels := map[string]string{"app.kubernetes.io/name": app.Name}
	named := metav1.ObjectMeta{Namespace: app.Namespace, Name: app.Name, Labels: labels}
	container := corev1.Container{Name: app.Name, Image: app.Image, Args: app.Args, Env: app.Env}
	if app.Port != 0 {
		container.Ports = []corev1.ContainerPort{{ContainerPort: app.Port}}
		container.ReadinessProbe = &corev1.Probe{
			ProbeHandler: corev1.ProbeHandler{TCPSocket: &corev1.TCPSocketAction{Port: intstr.FromInt32(app.Port)}}, PeriodSeconds: 2,
		}
	}
	objects := []runtime.Object{&appsv1.Deployment{
		TypeMeta: metav1.TypeMeta{APIVersion: "apps/v1", Kind: "Deployment"}, ObjectMeta: named,
		Spec: appsv1.DeploymentSpec{
			Replicas: &app.Replicas,
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels}, Spec: corev1.PodSpec{Containers: []corev1.Container{container}}},
		},
	}}
	if app.Port != 0 {
		objects = append(objects, &corev1.Service{
			TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Service"}, ObjectMeta: named,
			Spec: corev1.ServiceSpec{Selector: labels, Ports: []corev1.ServicePort{{Port: app.Port}}},
		})
	}
	if app.Host != "" {
		backend := &networkingv1.IngressServiceBackend{Name: app.Name, Port: networkingv1.ServiceBackendPort{Number: app.Port}}
		paths := []networkingv1.HTTPIngressPath{{Path: "/", PathType: new(networkingv1.PathTypePrefix), Backend: networkingv1.IngressBackend{Service: backend}}}
		objects = append(objects, &networkingv1.Ingress{
			TypeMeta: metav1.TypeMeta{APIVersion: "networking.k8s.io/v1", Kind: "Ingress"}, ObjectMeta: named,
			Spec: networkingv1.IngressSpec{Rules: []networkingv1.IngressRule{{
				Host: app.Host, IngressRuleValue: networkingv1.IngressRuleValue{HTTP: &networkingv1.HTTPIngressRuleValue{Paths: paths}},
			}}},
		})
	}
	return objects
}
