package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/wait"
)

const uploadParallel = 5

// awaitEarlierRun waits for the hosts that an interrupted run has left switching, and then looks at
// the cluster again: it may also have changed while this run waited for the lock.
func (r *run) awaitEarlierRun(ctx context.Context) error {
	r.inspect(ctx)
	switching := slices.DeleteFunc(slices.Clone(r.hosts), func(h *host) bool { return h.status == nil || !h.status.Attempt.Running() })
	err := each(switching, inspectParallel, func(h *host) error {
		r.printf("%s: waiting for the switch that an earlier run began", h.Name)
		_, err := r.follow(ctx, h, h.status.Attempt.Order)
		return err
	})
	if len(switching) > 0 {
		r.inspect(ctx)
	}
	if err != nil || r.cluster == nil {
		return err
	}
	return r.survey(ctx)
}

// stage gives all hosts of the plan their program, so that most problems show before the first switch.
func (r *run) stage(ctx context.Context, p plan) error {
	var mu sync.Mutex // guards the programs' builds
	start := time.Now()
	err := each(p.moves, uploadParallel, func(m move) error {
		request := agent.Request{Action: agent.Stage, File: m.program.file}
		response, err := r.call(ctx, m.host, request)
		if err == nil && response.Staged == nil {
			if err = r.upload(ctx, m); err == nil {
				response, err = r.call(ctx, m.host, request)
			}
		}
		if err != nil {
			return err
		}
		if response.Staged == nil {
			return fmt.Errorf("%s: the uploaded program does not have the SHA-256 %s: it was changed or damaged on the way", m.host.Name, m.program.file.SHA256)
		}
		mu.Lock()
		defer mu.Unlock()
		m.program.build = *response.Staged
		return nil
	})
	if err == nil && len(p.moves) > 0 {
		r.report("copy the program", start)
	}
	return err
}

func (r *run) upload(ctx context.Context, m move) error {
	f, err := os.Open(m.program.path)
	if err != nil {
		return err
	}
	defer f.Close()
	for offset := int64(0); offset < m.program.file.Size; offset += agent.ChunkSize {
		data, err := io.ReadAll(io.NewSectionReader(f, offset, agent.ChunkSize))
		if err == nil {
			_, err = r.call(ctx, m.host, agent.Request{Action: agent.Upload, Offset: offset, Data: data})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) unstage(ctx context.Context, p plan) {
	_ = each(p.moves, inspectParallel, func(m move) error { // The next upgrade deletes what is left.
		_, err := m.host.callOnce(ctx, agent.Request{Action: agent.Unstage})
		return err
	})
}

// roll switches the hosts of the plan. It stops at the first that fails.
func (r *run) roll(ctx context.Context, p plan) error {
	nodesAtOnce := 1 // The first node goes alone.
	for moves := slices.Clone(p.moves); len(moves) > 0; {
		n := 1
		if moves[0].host.isMaster() {
			if err := r.awaitOtherMasters(ctx, moves, p); err != nil {
				return err
			}
		} else {
			for n < min(nodesAtOnce, len(moves)) && !moves[n].host.isMaster() {
				n++
			}
			nodesAtOnce = r.Parallel
		}
		if err := each(moves[:n], n, func(m move) error { return r.switchHost(ctx, m, p) }); err != nil {
			return err
		}
		moves = moves[n:]
	}
	return nil
}

// awaitOtherMasters moves the next master to the front, and waits until the cluster can spare it.
func (r *run) awaitOtherMasters(ctx context.Context, moves []move, p plan) error {
	if r.cluster == nil {
		return nil
	}
	limit := patience
	if r.Force {
		limit = firstPatience
	}
	err := retry(ctx, limit, func() (bool, error) {
		response, err := r.callCluster(ctx, 0, agent.Request{Action: agent.Survey})
		if err != nil {
			return false, err
		}
		r.cluster = response.Cluster
		r.sort(moves, !p.rollback)
		next := moves[0].host
		if slices.ContainsFunc(r.cluster.Masters, func(m agent.Member) bool { return !m.Ready && next.serves(m.Name) }) {
			return true, nil // It does not count for the quorum anyway.
		}
		if i := slices.IndexFunc(r.cluster.Masters, func(m agent.Member) bool { return !m.Ready }); i >= 0 {
			return false, fmt.Errorf("the master %s is not ready, so %s is not restarted", r.cluster.Masters[i].Name, next.Name)
		}
		return true, nil
	})
	if r.Force {
		return context.Cause(ctx)
	}
	return err
}

func (r *run) switchHost(ctx context.Context, m move, p plan) error {
	h, start := m.host, time.Now()
	order := agent.Order{ID: rand.Text(), Build: m.to.ID, Generation: p.generation, Rollback: p.rollback, Timeout: r.Timeout}
	order.Unhealthy, _ = h.unhealthy()
	attempt, err := r.follow(ctx, h, order)
	if _, refused := errors.AsType[refusal](err); refused && attempt == nil {
		return failure{err}
	}
	switch {
	case err != nil:
		return err
	case attempt.Phase == agent.Stuck:
		return fmt.Errorf("%s: %w", h.Name, refusal(attempt.Error))
	case attempt.Phase != agent.Done:
		r.report(h.Name+": returned to "+attempt.From.String(), start)
		return failure{refusal(attempt.Error)}
	}
	r.report(h.Name+": runs "+m.to.String(), start)
	response, err := r.call(ctx, h, agent.Request{Action: agent.Inspect})
	if err == nil {
		h.status = response.Status
	}
	return err
}

// follow gives a host an order, and repeats it until the attempt has ended. It returns the last state
// that it has seen. A host that is reached through its own services is silent while they are down.
func (r *run) follow(ctx context.Context, h *host, order agent.Order) (last *agent.Attempt, err error) {
	services := len(h.status.Services)
	limit := time.Duration(services) * (3*order.Timeout + 2*agent.UndoTimeout)
	silence := 2*order.Timeout + agent.UndoTimeout
	heard, printed := time.Now(), 0
	err = retry(ctx, limit, func() (bool, error) {
		response, err := h.callOnce(ctx, agent.Request{Action: agent.Switch, Order: order})
		if err != nil {
			_, refused := errors.AsType[refusal](err)
			return refused && last == nil || time.Since(heard) > silence, err
		}
		heard, last = time.Now(), response.Attempt
		for ; services > 2 && printed < len(last.Verified); printed++ {
			r.printf("  %s is healthy", last.Verified[printed])
		}
		if last.Running() {
			return false, fmt.Errorf("it is still %s", last.Phase)
		}
		return true, nil
	})
	if err != nil {
		return last, fmt.Errorf("%s: %w", h.Name, err)
	}
	return last, nil
}

// rollAddons updates or restores the add-ons, and waits for as long as their rollouts make progress.
func (r *run) rollAddons(ctx context.Context, action agent.Action) error {
	request := agent.Request{Action: action}
	for _, h := range r.masters() {
		request.Builds = append(request.Builds, h.status.Installed)
	}
	start := time.Now()
	progress, seen := start, map[string]bool{} // Pods that keep crashing repeat their states.
	for {
		response, err := r.callCluster(ctx, patience, request)
		if _, refused := errors.AsType[refusal](err); refused {
			return failure{fmt.Errorf("add-ons: %w", err)}
		} else if err != nil {
			return fmt.Errorf("add-ons: %w", err)
		}
		switch pending := response.Pending; {
		case pending == "":
			if len(seen) > 0 {
				r.report("replace the add-ons' pods", start)
			}
			return nil
		case !seen[pending]:
			progress, seen[pending] = time.Now(), true
		case time.Since(progress) > 3*r.Timeout:
			return failure{fmt.Errorf("add-ons: %w (see: xebec kubectl -n kube-system get events)", refusal(pending))}
		}
		if !wait.For(ctx, 2*pollInterval) {
			return context.Cause(ctx)
		}
	}
}

func (r *run) report(what string, start time.Time) {
	r.printf("%-56s%5.1f s", what, time.Since(start).Seconds())
}
