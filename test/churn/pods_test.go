package churn

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

// kind is a pod spec, and the state that such a pod must reach. Its containers run test/node/app.
// PORT stands for a port that no other pod has.
type kind struct {
	name    string
	reached func(*corev1.Pod) bool
	spec    string
}

var kinds = []kind{
	{"volumes", ready, `
volumes:
- {name: disk, emptyDir: {}}
- {name: memory, emptyDir: {medium: Memory}}
- {name: secret, secret: {secretName: source}}
- {name: labels, downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}}
containers:
- name: a
  args: [write, /disk/f, x, write, /memory/f, x, cat, /secret/key, catch]
  volumeMounts: [{name: disk, mountPath: /disk}, {name: memory, mountPath: /memory}, {name: secret, mountPath: /secret}, {name: labels, mountPath: /labels}]`},
	{"subpaths", ready, `
volumes: [{name: disk, emptyDir: {}}, {name: config, configMap: {name: source}}]
containers:
- name: a
  args: [write, /disk/f, x, cat, /key, catch]
  volumeMounts: [{name: disk, mountPath: /disk, subPath: a/b}, {name: config, mountPath: /key, subPath: key}]`},
	{"probes", ready, `
containers:
- name: a
  args: [serve, ":80", catch]
  startupProbe: {tcpSocket: {port: 80}, periodSeconds: 1, failureThreshold: 100}
  readinessProbe: {httpGet: {port: 80}, periodSeconds: 1}
  livenessProbe: {exec: {command: [/app, id]}, periodSeconds: 1, timeoutSeconds: 30}
  lifecycle: {preStop: {exec: {command: [/app, id]}}}`},
	{"init", ready, `
initContainers: [{name: first, args: [id]}, {name: sidecar, restartPolicy: Always, args: [catch]}]
containers: [{name: a, args: [catch], resources: {requests: {cpu: 10m}}}]`},
	{"host-port", ready, `
containers: [{name: a, args: [serve, ":80", wait], ports: [{containerPort: 80, hostPort: PORT}]}]`},
	{"guaranteed", ready, `
hostNetwork: true
containers: [{name: a, args: [catch], resources: {limits: {cpu: 200m, memory: 64Mi}}}]`},
	{"short", ended, `
restartPolicy: Never
containers: [{name: a, args: [print, done]}]`},
	{"crashing", restarted, `
containers: [{name: a, args: [write, /dev/termination-log, crashed, exit, "1"]}]`},
}

func ready(pod *corev1.Pod) bool {
	return len(pod.Status.ContainerStatuses) > 0 && pod.Status.ContainerStatuses[0].Ready
}

// ended accepts a failure, because a kill can interrupt the only start of the container.
func ended(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

func restarted(pod *corev1.Pod) bool {
	return len(pod.Status.ContainerStatuses) > 0 && pod.Status.ContainerStatuses[0].RestartCount > 0
}

// churn runs random pods, one after the other, until ctx ends. One in four is deleted while it is
// starting, and one in three by force.
func (n *node) churn(ctx context.Context, random *rand.Rand) {
	for ctx.Err() == nil && !n.Failed() {
		limit := time.Minute // On a slow machine, every attempt to start a pod may be hit by a kill.
		if random.IntN(4) == 0 {
			limit = time.Duration(random.Int64N(int64(time.Second)))
		}
		life, cancel := context.WithTimeout(ctx, limit)
		n.runPod(life, kinds[random.IntN(len(kinds))], random.IntN(3) == 0)
		cancel()
		wait.For(ctx, time.Duration(random.Int64N(int64(*kills/2))))
	}
}

func (n *node) runEachKind() {
	var group sync.WaitGroup
	for i, k := range kinds {
		group.Go(func() { n.runPod(n.Context(), k, i%3 == 0) })
	}
	group.Wait()
}

// runPod creates a pod, and deletes it when it has reached its state or when life ends.
func (n *node) runPod(life context.Context, k kind, force bool) {
	serial, pods := n.pods.Add(1), n.API.CoreV1().Pods(metav1.NamespaceDefault)
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(k.name, "-", serial)}}
	if err := yaml.UnmarshalStrict([]byte(strings.ReplaceAll(k.spec, "PORT", fmt.Sprint(20000+serial%10000))), &pod.Spec); err != nil {
		n.Error(err)
		return
	}
	pod.Spec.NodeName, pod.Spec.TerminationGracePeriodSeconds = nodeName, new(int64(1))
	for _, list := range [][]corev1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			list[i].Image = appImage
		}
	}
	if _, err := pods.Create(n.Context(), pod, metav1.CreateOptions{}); err != nil {
		n.Error(err)
		return
	}
	err := wait.Until(life, uptest.Limit, func(ctx context.Context) error {
		now, err := pods.Get(ctx, pod.Name, metav1.GetOptions{})
		if err == nil && !k.reached(now) {
			err = statusError{now}
		}
		return err
	})
	if err != nil && life.Err() == nil {
		n.Errorf("pod %s does not start: %v", pod.Name, err)
	}

	var options metav1.DeleteOptions
	if force {
		options.GracePeriodSeconds = new(int64)
	}
	if err := pods.Delete(n.Context(), pod.Name, options); err != nil {
		n.Error(err)
	}
	err = wait.Until(n.Context(), uptest.Limit, func(ctx context.Context) error {
		if now, err := pods.Get(ctx, pod.Name, metav1.GetOptions{}); err == nil {
			return statusError{now}
		} else if !apierrors.IsNotFound(err) {
			return err
		}
		return nil
	})
	if err != nil {
		n.Errorf("pod %s does not terminate: %v", pod.Name, err)
	}
}

// statusError formats a pod's status only when it is printed, and not at every poll.
type statusError struct{ pod *corev1.Pod }

func (e statusError) Error() string { return "its status is " + e.pod.Status.String() }
