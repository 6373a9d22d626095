package api

import (
	"context"
	"fmt"
	"net/http"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/internal/kube/samplecrd"
)

// This file has the requests of operators and deployment tools, for masters that also run
// controllers and a scheduler.

// selectPods starts so many Deployments, and lists the pods of one after the other.
func selectPods(deployments int) load {
	return func(ctx context.Context, c *cluster) (bench.Sample, error) {
		if _, err := deploy(deployments)(ctx, c); err != nil {
			return bench.Sample{}, err
		}
		return closed(4, func(ctx context.Context, w *worker) error {
			return w.do(ctx, request{path: podsPath + "?labelSelector=app%3D" + appName(w.serial%c.deployments)})
		})(ctx, c)
	}
}

// applyDeployment changes a Deployment without replicas by server-side apply.
func applyDeployment(ctx context.Context, w *worker) error {
	name := fmt.Sprint("applied-", w.id)
	d := &appsv1.Deployment{
		TypeMeta:   metav1.TypeMeta{APIVersion: "apps/v1", Kind: "Deployment"},
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"serial": fmt.Sprint(w.serial)}},
		Spec:       appsv1.DeploymentSpec{Replicas: new(int32(0))},
	}
	d.Spec.Selector, d.Spec.Template = template(name)
	return w.do(ctx, apply(appsPath+"/deployments/"+name, d))
}

// applyCustom changes objects of a CRD with a large schema by server-side apply.
func applyCustom(ctx context.Context, c *cluster) (bench.Sample, error) {
	crd := samplecrd.New(0)
	path := "/apis/" + crd.Spec.Group + "/v1/" + crd.Spec.Names.Plural
	if err := c.admins[0].do(ctx, request{method: http.MethodPost, path: crdsPath, json: crd}); err != nil {
		return bench.Sample{}, err
	}
	if err := c.awaitAll(ctx, c.admins, request{path: path, accept: jsonMedia}); err != nil {
		return bench.Sample{}, err
	}
	return closed(16, func(ctx context.Context, w *worker) error {
		name := fmt.Sprint("sample-", w.id)
		r := apply(path+"/"+name, map[string]any{
			"apiVersion": crd.Spec.Group + "/v1", "kind": crd.Spec.Names.Kind, "metadata": map[string]any{"name": name},
			"spec": map[string]any{"replicas": w.serial},
		})
		r.accept = jsonMedia
		return c.admins[w.id%len(c.admins)].do(ctx, r) // the user's role covers only its namespace
	})(ctx, c)
}

// createVariedPod creates a pod of one of a thousand templates, which have different fields, and deletes
// it. The scheduler may bind it in between.
func createVariedPod(ctx context.Context, w *worker) error {
	const templates = 1000
	p := newPod(fmt.Sprintf("varied-%06d", w.serial))
	p.OwnerReferences, p.Spec.NodeName = nil, ""
	p.Labels[fmt.Sprint("template-", w.serial%templates)] = "true"
	p.Spec.Containers[0].Env = append(p.Spec.Containers[0].Env, corev1.EnvVar{Name: fmt.Sprint("OPTION_", w.serial%templates)})
	if err := w.do(ctx, post(podsPath, p)); err != nil {
		return err
	}
	return w.do(ctx, request{method: http.MethodDelete, path: podsPath + "/" + p.Name + "?gracePeriodSeconds=0"})
}
