package upgrade

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// patience is how long a request is repeated. It covers the restart of a cluster's only master.
	patience = 2 * time.Minute
	// firstPatience applies before anything is changed.
	firstPatience   = 15 * time.Second
	callTimeout     = 3 * time.Minute
	pollInterval    = time.Second
	inspectParallel = 30
	// lockHeadStart is how long a silent master delays a request for the lock.
	lockHeadStart = clusterlock.Duration / 20
)

// refusal is an error that a host has responded with.
type refusal string

func (r refusal) Error() string { return remote.Printable(string(r)) }

func (h *host) callOnce(ctx context.Context, request agent.Request) (agent.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := h.Call(ctx, request)
	switch {
	case err != nil:
		return response, err
	case response.Error != "":
		return response, refusal(response.Error)
	case request.Action == agent.Inspect && response.Status == nil, request.Action == agent.Switch && response.Attempt == nil,
		(request.Action == agent.Survey || request.Action == agent.FinalizeCluster) && response.Cluster == nil:
		return response, fmt.Errorf("the response to %s is empty", request.Action)
	}
	return response, nil
}

// retry calls try until it succeeds or reports that its error is final, or the time is over.
func retry(ctx context.Context, limit time.Duration, try func() (final bool, err error)) error {
	for end := time.Now().Add(limit); ; {
		final, err := try()
		if err == nil || final || time.Now().After(end) {
			return err
		}
		if !wait.For(ctx, pollInterval) {
			return context.Cause(ctx)
		}
	}
}

// call repeats a request until the host responds.
func (r *run) call(ctx context.Context, h *host, request agent.Request) (response agent.Response, err error) {
	err = retry(ctx, patience, func() (refused bool, err error) {
		response, err = h.callOnce(ctx, request)
		_, refused = errors.AsType[refusal](err)
		return refused, err
	})
	if err != nil {
		return response, fmt.Errorf("%s: %w", h.Name, err)
	}
	return response, nil
}

// callCluster repeats a request until any master has carried it out.
func (r *run) callCluster(ctx context.Context, limit time.Duration, request agent.Request) (response agent.Response, err error) {
	err = retry(ctx, limit, func() (_ bool, err error) {
		for _, h := range r.masters() {
			if response, err = h.callOnce(ctx, request); err == nil {
				break
			}
			err = fmt.Errorf("%s: %w", h.Name, err)
		}
		return false, err
	})
	return response, err
}

// each calls do for some hosts at a time, and returns all errors.
func each[T any](list []T, parallel int, do func(T) error) error {
	var group errgroup.Group
	group.SetLimit(parallel)
	errs := make([]error, len(list))
	for i, item := range list {
		group.Go(func() error {
			errs[i] = do(item)
			return nil
		})
	}
	_ = group.Wait() // The errors are in errs.
	return errors.Join(errs...)
}

// inspect refreshes the status of all hosts.
func (r *run) inspect(ctx context.Context) {
	_ = each(r.hosts, inspectParallel, func(h *host) error {
		response, err := h.callOnce(ctx, agent.Request{Action: agent.Inspect})
		if h.status, h.err = response.Status, err; err != nil {
			h.status = nil
		}
		return nil
	})
}

func (r *run) survey(ctx context.Context) error {
	if len(r.masters()) == 0 {
		errs := []error{errors.New("no master can be upgraded")}
		for _, h := range r.hosts {
			if h.err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", h.Name, h.err))
			}
		}
		return errors.Join(errs...)
	}
	response, err := r.callCluster(ctx, firstPatience, agent.Request{Action: agent.Survey})
	r.cluster = response.Cluster
	return err
}

// locked calls work under the cluster's lock.
func (r *run) locked(ctx context.Context, work func(context.Context) error) error {
	masters := r.masters()
	call := func(ctx context.Context, action agent.Action, holder string) (agent.Response, error) {
		return wait.First(ctx, lockHeadStart, masters, func(ctx context.Context, h *host) (agent.Response, error) {
			return h.callOnce(ctx, agent.Request{Action: action, Holder: holder})
		})
	}
	var remoteRun atomic.Pointer[string]
	lock := clusterlock.Lock{
		Take: func(ctx context.Context, holder string) (*clusterlock.Rival, error) {
			response, err := call(ctx, agent.Lock, holder)
			remoteRun.Store(&response.RemoteRun)
			return response.Rival, err
		},
		Release: func(ctx context.Context, holder string) error {
			_, err := call(ctx, agent.Unlock, holder)
			return err
		},
	}
	return lock.Hold(ctx, "xebec upgrade", r.Progress, func(ctx context.Context) error {
		// The `cluster apply` of earlier releases locks only the hosts, and then reads the Lease.
		if other := *remoteRun.Load(); other != "" && masters[0].ThroughService {
			return fmt.Errorf("%w: %s. Wait until it has ended", remote.ErrLocked, remote.Printable(other))
		}
		return work(ctx)
	})
}
