package upgrade

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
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
)

// refusal is an error that a host has responded with.
type refusal string

func (r refusal) Error() string { return remote.Printable(string(r)) }

func (h *host) callOnce(ctx context.Context, request agent.Request) (agent.Response, error) {
	timeout := callTimeout
	if request.Action == agent.Lock {
		timeout = agent.LockDuration / 3 // A master that hangs must not let the lock expire.
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
func (r *run) callCluster(ctx context.Context, limit time.Duration, request agent.Request) (agent.Response, error) {
	return callAny(ctx, r.masters(), limit, request)
}

func callAny(ctx context.Context, masters []*host, limit time.Duration, request agent.Request) (response agent.Response, err error) {
	err = retry(ctx, limit, func() (_ bool, err error) {
		for _, h := range masters {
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

// lock takes the cluster's lock, and returns a context that ends if another run takes it over. It
// waits for a lock whose holder has died, and fails once it has seen the holder renew it.
func (r *run) lock(ctx context.Context) (_ context.Context, unlock func(), err error) {
	const renewInterval = agent.LockDuration / 6
	workstation, _ := os.Hostname() // only for the message
	request := agent.Request{Action: agent.Lock, Holder: fmt.Sprintf("process %d on %s (%.6s)", os.Getpid(), workstation, rand.Text())}
	masters := r.masters()
	var seen *agent.Rival
	var remoteRun string
	err = retry(ctx, 3*agent.LockDuration, func() (bool, error) {
		response, err := callAny(ctx, masters, firstPatience, request)
		rival := response.Rival
		remoteRun = response.RemoteRun
		if err != nil || rival == nil {
			return true, err
		}
		if seen == nil {
			r.printf("Waiting for the lock of %s, which is free %s after that run has ended.", rival.Holder, agent.LockDuration)
			seen = rival
		}
		return !rival.Renewed.Equal(seen.Renewed), fmt.Errorf("another `xebec upgrade` is running: %s", rival.Holder)
	})
	if err != nil {
		return nil, nil, err
	}
	locked, cancel := context.WithCancelCause(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for wait.For(locked, renewInterval) {
			// An error is no reason to stop: without the API, nobody else can take the lock either.
			if response, _ := callAny(locked, masters, 0, request); response.Rival != nil {
				cancel(fmt.Errorf("another `xebec upgrade` has taken over: %s", response.Rival.Holder))
			}
		}
	}()
	unlock = func() {
		cancel(nil)
		<-ended
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), firstPatience)
		defer cancel()
		_, _ = callAny(ctx, masters, 0, agent.Request{Action: agent.Unlock, Holder: request.Holder}) // It also expires.
	}
	// A run over SSH locks the hosts and then reads the Lease, and this one does the reverse. So of two
	// simultaneous runs at least one sees the other.
	if remoteRun != "" && masters[0].ThroughService {
		unlock()
		return nil, nil, fmt.Errorf("%w: %s. Wait until it has ended", remote.ErrLocked, remote.Printable(remoteRun))
	}
	return locked, unlock, nil
}
