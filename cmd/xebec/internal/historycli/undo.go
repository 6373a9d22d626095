package historycli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/xebec-io/xebec/cmd/xebec/internal/objectarg"
	"github.com/xebec-io/xebec/internal/abridge"
	"github.com/xebec-io/xebec/internal/apis/undo"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	deletionTimeout = 3 * time.Minute
	plannedFields   = 50 // that a step shows
)

// Undo is the command `xebec undo`.
type Undo struct {
	Options
	Request undo.Request // Before and Only
	To      string
	DryRun  bool
}

// Run shows the plan, asks, and applies it.
func (u Undo) Run(ctx context.Context) (err error) {
	if u.Request.To, err = pastTime(u.To); err != nil {
		return err
	}
	cluster, parser, err := u.connect(ctx)
	if err != nil {
		return err
	}
	u.Request.Target, err = parser.Object(strings.Join(u.Args, "/"))
	if _, unknown := errors.AsType[objectarg.UnknownKindError](err); unknown {
		return fmt.Errorf("%w; if its definition was deleted, use `xebec undo crd/PLURAL.GROUP`", err)
	} else if err != nil {
		return err
	}
	client, err := undo.New(cluster.REST)
	if err != nil {
		return err
	}
	plan, err := u.plan(ctx, client)
	if err != nil {
		return err
	}
	switch err := formatPlan(plan).flush(u.Out); {
	case err != nil || len(plan.Steps) == 0 || u.DryRun:
		return err
	case plan.Writes() == 0 && slices.ContainsFunc(plan.Steps, func(s undo.Step) bool { return s.Object == plan.Target || s.Object.Kind != "Job" }):
		return errors.New("nothing was restored")
	case plan.Writes() == 0: // Only finished Jobs differ.
		return nil
	}
	if err := u.Confirm(); err != nil {
		return err
	}
	return u.apply(ctx, client, plan)
}

// plan waits for a deletion that is under way.
func (u Undo) plan(ctx context.Context, client *undo.Client) (*undo.Plan, error) {
	for end, first := time.Now().Add(deletionTimeout), true; ; first = false {
		plan, err := client.Plan(ctx, u.Request)
		if _, terminating := errors.AsType[undo.TerminatingError](err); !terminating || u.DryRun || time.Now().After(end) || !wait.For(ctx, time.Second) {
			return plan, err
		} else if first {
			fmt.Fprintf(u.Out, "%v. Waiting up to %.0f minutes.\n", err, deletionTimeout.Minutes())
		}
	}
}

func (u Undo) apply(ctx context.Context, client *undo.Client, plan *undo.Plan) error {
	remarks, err := client.Apply(ctx, plan)
	var out lines
	for _, r := range remarks {
		out.add("%s: %s", nameIn(namespaceOf(plan), r.Object), r.Text)
	}
	if err != nil {
		out.add("To complete it: %s", plan.Command())
	} else if skipped := len(plan.Steps) - plan.Writes(); skipped > 0 {
		out.add("Done: %s. Skipped: %d, for the reasons above.", abridge.Count(plan.Writes(), "step"), skipped)
	} else {
		out.add("Done: %s.", abridge.Count(plan.Writes(), "step"))
	}
	out.add("To take it back: %s", undo.Request{Target: plan.Target, Before: plan.Redo, Only: plan.Only}.Command())
	return errors.Join(err, out.flush(u.Out))
}

func namespaceOf(p *undo.Plan) string {
	if p.Target.IsNamespace() {
		return p.Target.Name
	}
	return p.Target.Namespace
}

func formatPlan(p *undo.Plan) *lines {
	out, point := &lines{}, "at "+local(p.To)
	if c := p.Change; c != nil {
		point = fmt.Sprintf("before %s %s it at %s (#%d)", c.Author(), c.Verb, local(c.Time), c.Revision)
	} else if p.To.IsZero() {
		point = fmt.Sprintf("before change #%d", p.Before)
	}
	if len(p.Steps) == 0 {
		out.add("Nothing to do: %s is as it was %s.", p.Target, point)
	} else {
		out.add("To restore %s as it was %s:", p.Target, point)
	}
	const indent = "             "
	for _, s := range p.Steps {
		out.add("  %-8s %s", s.Action, nameIn(namespaceOf(p), s.Object))
		out.addFields(indent, s.Fields, plannedFields, 0)
		for _, note := range s.Notes {
			out.add("%s! %s", indent, note)
		}
	}
	if p.Writes() < len(p.Steps) {
		out.add("To repeat this undo: %s", p.Command())
	}
	for _, note := range p.Notes {
		out.add("%s", note)
	}
	return out
}
