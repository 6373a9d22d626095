package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bench"
	"github.com/xebec-io/xebec/internal/wait"
)

func firstStart(_ context.Context, c *cluster) (bench.Sample, error) { return c.started, nil }

func restart(ctx context.Context, c *cluster) (bench.Sample, error) {
	return c.restartWith(ctx, podPath(c.pods-1))
}

// restartWith measures a start after a kill, and checks that the object at path is still there.
func (c *cluster) restartWith(ctx context.Context, path string) (bench.Sample, error) {
	c.servers.Kill()
	sample, err := c.start(ctx)
	if err != nil {
		return sample, err
	}
	return sample, c.admins[0].do(ctx, request{path: path})
}

// idle sends no requests. It measures the memory at its end.
func idle(ctx context.Context, c *cluster) (bench.Sample, error) {
	return c.servers.Measure(func() (bench.Outcome, error) {
		wait.For(ctx, c.duration)
		return bench.Outcome{}, ctx.Err()
	})
}

// worker does one operation after the other.
type worker struct {
	*client
	id     int
	serial int // of its present operation; no other operation of the load has the same
	pods   int // a multiple of the number of workers, so that no two of them meet at a pod
	lease  *coordinationv1.Lease
}

type operation func(context.Context, *worker) error

// closed is a closed-loop load with inFlight operations: each worker starts its next operation when
// the previous one has completed.
func closed(inFlight int, do operation) load {
	return func(ctx context.Context, c *cluster) (bench.Sample, error) {
		workers := c.workers(inFlight)
		if _, err := work(ctx, workers, c.duration/10, 1, do); err != nil { // what is only done at the first request is not measured
			return bench.Sample{}, err
		}
		return c.servers.Measure(func() (bench.Outcome, error) { return work(ctx, workers, c.duration, 1, do) })
	}
}

func (c *cluster) workers(n int) []*worker {
	workers := make([]*worker, n)
	for id := range workers {
		workers[id] = &worker{client: c.client(id), id: id, serial: id, pods: c.pods - c.pods%n}
	}
	return workers
}

// work keeps the workers busy for some time, and for at least so many operations each.
func work(ctx context.Context, workers []*worker, length time.Duration, least int, do operation) (bench.Outcome, error) {
	latencies := make([][]time.Duration, len(workers))
	group, ctx := errgroup.WithContext(ctx)
	end := time.Now().Add(length)
	for i, w := range workers {
		group.Go(func() error {
			for begin := time.Now(); len(latencies[i]) < least || begin.Before(end); begin = time.Now() {
				if err := do(ctx, w); err != nil {
					return err
				}
				latencies[i] = append(latencies[i], time.Since(begin))
				w.serial += len(workers)
			}
			return nil
		})
	}
	err := group.Wait()
	all := slices.Concat(latencies...)
	return bench.Outcome{Operations: len(all), Latencies: all}, err
}

// pod is the path of the pod for the present operation.
func (w *worker) pod() string { return podPath(w.serial % w.pods) }

func getPod(query string) operation {
	return func(ctx context.Context, w *worker) error { return w.do(ctx, request{path: w.pod() + query}) }
}

// listPods takes a request whose path is only the query.
func listPods(r request) operation {
	r.path = podsPath + r.path
	return func(ctx context.Context, w *worker) error { return w.do(ctx, r) }
}

func createPod(ctx context.Context, w *worker) error {
	return w.do(ctx, post(podsPath, newPod(fmt.Sprintf("new-%06d", w.serial))))
}

func createAndDeletePod(ctx context.Context, w *worker) error {
	name := fmt.Sprintf("brief-%06d", w.serial)
	if err := w.do(ctx, post(podsPath, newPod(name))); err != nil {
		return err
	}
	return w.do(ctx, request{method: http.MethodDelete, path: podsPath + "/" + name + "?gracePeriodSeconds=0"})
}

func createConfigMap(ctx context.Context, w *worker) error {
	return w.do(ctx, post(corePath+"/configmaps", &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("settings-%06d", w.serial)},
		Data:       map[string]string{"settings": strings.Repeat("key=value\n", 100)},
	}))
}

func patchPod(ctx context.Context, w *worker) error {
	patch := fmt.Sprintf(`{"metadata":{"labels":{"serial":"%d"}}}`, w.serial)
	return w.do(ctx, request{method: http.MethodPatch, path: w.pod(), patch: patch})
}

func patchStatus(ctx context.Context, w *worker) error {
	patch := fmt.Sprintf(`{"status":{"phase":"Running","conditions":[{"type":"Ready","status":"False","message":"probe %d failed"}]}}`, w.serial)
	return w.do(ctx, request{method: http.MethodPatch, path: w.pod() + "/status", patch: patch})
}

// renewLease updates a Lease as a kubelet does: it sends the last version with a new time. The
// first update creates it.
func renewLease(ctx context.Context, w *worker) error {
	if w.lease == nil {
		name := fmt.Sprintf("node-%d", w.id)
		w.lease = &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec:       coordinationv1.LeaseSpec{HolderIdentity: &name, LeaseDurationSeconds: new(int32(40))},
		}
	}
	w.lease.Spec.RenewTime = new(metav1.NowMicro())
	return w.do(ctx, request{method: http.MethodPut, path: leasesPath + "/" + w.lease.Name, object: w.lease, into: w.lease})
}
