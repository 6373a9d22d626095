package addon

import (
	"context"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/kube/condition"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	pairReplicas = 2
	// scaleAnnotation marks a Deployment that ScalePairs has not finished with.
	scaleAnnotation = "xebec.io/scale-with-second-node"
)

// ScalePairs gives DNS and the metrics history their second replica once two nodes can run pods, so
// that they survive the loss of the first host. It acts once; the count is the user's from then on.
func ScalePairs(ctx context.Context, k kubernetes.Interface) error {
	waiting := []string{"coredns", "xebec-metrics"}
	for len(waiting) > 0 && wait.For(ctx, 5*time.Second) {
		// Errors are retried: the Deployment may not exist yet, or another master was first.
		waiting = slices.DeleteFunc(waiting, func(name string) bool {
			done, _ := scalePair(ctx, k, name)
			return done
		})
	}
	<-ctx.Done()
	return nil
}

func scalePair(ctx context.Context, k kubernetes.Interface, name string) (done bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	deployments := k.AppsV1().Deployments(metav1.NamespaceSystem)
	d, err := deployments.Get(ctx, name, metav1.GetOptions{ResourceVersion: "0"})
	if err != nil || d.Annotations[scaleAnnotation] == "" {
		return err == nil, err
	}
	nodes, err := k.CoreV1().Nodes().List(ctx, metav1.ListOptions{Limit: 100})
	if err != nil {
		return false, err
	}
	usable := 0
	for _, n := range nodes.Items {
		if condition.NodeReady(&n) && len(n.Spec.Taints) == 0 {
			usable++
		}
	}
	if usable < pairReplicas {
		return false, nil
	}
	delete(d.Annotations, scaleAnnotation)
	*d.Spec.Replicas = max(*d.Spec.Replicas, pairReplicas)
	_, err = deployments.Update(ctx, d, metav1.UpdateOptions{})
	return err == nil, err
}
