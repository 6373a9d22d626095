package undo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// patience is how long an undo waits without progress: for a master, a webhook or a deletion.
const patience = time.Minute

var (
	errChanged     = apierrors.NewBadRequest("it was changed after the plan was made")
	errHeld        = apierrors.NewBadRequest("it was not tried, because another step has failed")
	errTerminating = apierrors.NewBadRequest("it is still being deleted: `xebec why` says what it waits for")
)

// Remark is a failure of a step, or a way in which its result differs from the plan.
type Remark struct {
	Object historyapi.Object `json:"object"`
	Text   string            `json:"text"`
}

// run is the state of one Apply.
type run struct {
	*Client
	owners  owners
	round   int
	remarks []Remark
}

// attempt is a step with the error of its last try.
type attempt struct {
	Step
	err error
}

// Apply carries out a plan. A step that is rejected does not stop the others, and is tried again
// after them, since it may need a quota, an address or a webhook that they restore.
func (c *Client) Apply(ctx context.Context, p *Plan) ([]Remark, error) {
	r := &run{Client: c, owners: maps.Clone(p.owners)}
	var todo []attempt
	for _, s := range p.Steps {
		if s.Action != Skip {
			todo = append(todo, attempt{Step: s})
		}
	}
	failed, err := r.repeat(ctx, todo, r.write)
	if err == nil {
		todo = slices.DeleteFunc(todo, func(a attempt) bool {
			return a.Action == Delete || slices.ContainsFunc(failed, func(f attempt) bool { return f.Object == a.Object })
		})
		todo, err = r.repeat(ctx, todo, r.finish)
		failed = append(failed, todo...)
	}
	for _, a := range failed {
		r.remarks = append(r.remarks, Remark{a.Object, a.err.Error()})
	}
	if err == nil && len(failed) > 0 {
		err = fmt.Errorf("%d of %s failed", len(failed), abridge.Count(p.Writes(), "step"))
	}
	return r.remarks, err
}

// repeat goes through the steps in rounds while that helps, and returns those that still fail.
func (r *run) repeat(ctx context.Context, todo []attempt, do func(context.Context, Step) error) ([]attempt, error) {
	for progress := time.Now(); len(todo) > 0; r.round++ {
		var failed []attempt
		for _, a := range todo {
			if a.err = errHeld; !held(a.Step, failed) {
				a.err = persist(ctx, func() error { return do(ctx, a.Step) })
			}
			if unavailable(a.err) || a.err != nil && a.Action == Create && isContainer(a.Object) {
				return nil, fmt.Errorf("%s %s: %w", a.Action, a.Object, a.err)
			} else if a.err != nil {
				failed = append(failed, a)
			}
		}
		if len(failed) < len(todo) || r.round == 0 {
			progress = time.Now()
		} else if !slices.ContainsFunc(failed, attempt.mayPass) || time.Since(progress) > patience || !wait.For(ctx, time.Second) {
			return failed, nil
		}
		todo = failed
	}
	return nil, nil
}

// held reports whether a step has to wait for one that failed: its controller would put an empty
// claim or a new password in that object's place, or it deletes what that was to replace. Only a quota
// and a Service's address have to be freed first.
func held(s Step, failed []attempt) bool {
	if s.Action == Delete {
		return !slices.Contains([]string{"services", "resourcequotas", "limitranges"}, resourceOf(s.Object)) && slices.ContainsFunc(failed, func(f attempt) bool {
			return f.Action != Delete && !errors.Is(f.err, errHeld) && !strings.Contains(f.err.Error(), "exceeded quota")
		})
	}
	generates := resourceOf(s.Object) == statefulSets || !slices.Contains(order, resourceOf(s.Object))
	return generates && slices.ContainsFunc(failed, func(f attempt) bool {
		return f.Action == Create && !errors.Is(f.err, errUnbound) && f.Object.Namespace == s.Object.Namespace && slices.Contains([]string{claims, "secrets"}, resourceOf(f.Object))
	})
}

// persist retries in place while the API is unavailable, which keeps the order of the steps.
func persist(ctx context.Context, try func() error) error {
	backoff := wait.Backoff{First: 20 * time.Millisecond, Max: time.Second}
	for end := time.Now().Add(patience); ; {
		if err := try(); !unavailable(err) && !apierrors.IsConflict(err) || time.Now().After(end) || !backoff.Wait(ctx) {
			return err
		}
	}
}

func unavailable(err error) bool {
	status, ok := errors.AsType[*apierrors.StatusError](err)
	return err != nil && (!ok || status.Status().Code > http.StatusInternalServerError || apierrors.IsTooManyRequests(err))
}

// mayPass reports whether time alone may cure a failure: a webhook starts, a definition is
// established, a deletion ends or a claim is bound.
func (a attempt) mayPass() bool {
	return apierrors.IsInternalError(a.err) || apierrors.IsNotFound(a.err) || errors.Is(a.err, errTerminating) || errors.Is(a.err, errUnbound)
}
