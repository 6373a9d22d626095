package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/apis/undo"
)

// Timeline returns the latest changes, without the values of Secrets. Empty fields of the reference
// select everything.
func (c *Client) Timeline(ctx context.Context, ref Ref) (*historyapi.Changes, error) {
	return historyapi.Client{REST: c.REST()}.Changes(ctx, historyapi.Query{
		Namespace: ref.Namespace, Resource: schema.ParseGroupResource(ref.Kind), Name: ref.Name, Limit: historyapi.DefaultLimit,
	})
}

// Undo asks to restore an object as it was before a change of the timeline.
type Undo struct {
	Change historyapi.Change `json:"change"`
	Digest string            `json:"digest"` // of the UndoPlan that the user has confirmed
}

// UndoPlan is a plan with a digest of its steps.
type UndoPlan struct {
	*undo.Plan
	Digest string `json:"digest"`
}

// UndoResult is the outcome of an undo that was started. One that has failed has remarks too.
type UndoResult struct {
	Remarks []undo.Remark `json:"remarks,omitempty"`
	Error   string        `json:"error,omitempty"`
}

// PlanUndo returns what Undo would do.
func (c *Client) PlanUndo(ctx context.Context, u Undo) (UndoPlan, error) {
	if u.Change.Revision <= 0 {
		return UndoPlan{}, badRequest("the revision of the change is required")
	}
	plan, err := c.undo.Plan(ctx, undo.Request{
		Target: u.Change.Object, Before: u.Change.Revision,
		// Taking back a label of a namespace must not take back everything in it.
		Only: u.Change.Object.IsNamespace() && u.Change.Verb == historyapi.Updated,
	})
	if _, terminating := errors.AsType[undo.TerminatingError](err); terminating {
		return UndoPlan{}, refused(err)
	} else if err != nil {
		return UndoPlan{}, err
	}
	steps, err := json.Marshal(plan.Steps)
	return UndoPlan{plan, fmt.Sprintf("%x", sha256.Sum256(steps))}, err
}

// Undo plans again, and applies the plan if its steps are those that the user has confirmed.
func (c *Client) Undo(ctx context.Context, u Undo) (result UndoResult, _ error) {
	plan, err := c.PlanUndo(ctx, u)
	if err != nil {
		return result, err
	} else if plan.Digest != u.Digest {
		return result, conflict("the plan has changed since it was shown, so nothing was done: cancel and press Undo again")
	}
	if result.Remarks, err = c.undo.Apply(ctx, plan.Plan); err != nil {
		result.Error = err.Error()
	}
	return result, nil
}
