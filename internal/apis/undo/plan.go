// Package undo takes objects back to an earlier state, with ordinary API writes of the caller.
//
// [Client.Plan] reads the history and makes a [Plan]; the planner itself is pure. [Client.Apply]
// carries the plan out. A plan depends only on the earlier and the present state, so an undo that
// was interrupted is completed by planning it again for the same point.
//
// A recreated object has a new UID, so tokens of a deleted service account stay invalid. Owner
// references and bindings of volumes are rewritten to match. No status is restored, and an undo is
// not atomic.
package undo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/plaintext"
)

// Request says what to undo. Without To and Before, that is the target's last change.
type Request struct {
	Target historyapi.Object `json:"target"`
	To     time.Time         `json:"to,omitzero"`
	Before int64             `json:"before,omitempty"` // a revision
	// Only leaves out the content of a namespace or definition, and dependents.
	Only bool `json:"only,omitempty"`
	// Merge allows restoring the content of a namespace into a later one of its name.
	Merge bool `json:"merge,omitempty"`
}

// Command returns the command line for a request with a point.
func (r Request) Command() string {
	o := r.Target
	kind := strings.TrimLeft(strings.ToLower(o.Kind), "-")
	if strings.Contains(o.Group, ".") && !slices.Contains(order, resourceOf(o)) {
		kind += "." + o.Group
	}
	words := []string{"xebec", "undo", kind + "/" + o.Name}
	if o.Namespace != "" {
		words = append(words, "-n", o.Namespace)
	}
	if r.Only {
		words = append(words, "--only")
	}
	if r.Merge {
		words = append(words, "--merge")
	}
	if r.Before == 0 {
		return plaintext.Command(append(words, "--to", r.To.UTC().Format(time.RFC3339Nano))...)
	}
	return plaintext.Command(append(words, "--before", fmt.Sprint(r.Before))...)
}

// Action is what a step does.
type Action string

// The actions.
const (
	Create  Action = "create"
	Update  Action = "update"
	Replace Action = "replace" // delete and create, because a field is immutable
	Delete  Action = "delete"
	Skip    Action = "skip" // the notes say why it is not restored
)

// Plan is the steps of an undo, in order. Its exported fields have no value of a Secret.
type Plan struct {
	Request `json:"request"` // with its point filled in
	// Change is the one that was chosen for a request without a point.
	Change *historyapi.Change `json:"change,omitempty"`
	Steps  []Step             `json:"steps"`
	Notes  []string           `json:"notes,omitempty"`
	// Redo is the Request.Before that undoes this plan.
	Redo int64 `json:"redo"`

	owners owners
}

// Step concerns one object.
type Step struct {
	Action Action             `json:"action"`
	Object historyapi.Object  `json:"object"`
	Fields []historyapi.Field `json:"fields,omitempty"`
	Notes  []string           `json:"notes,omitempty"`

	desired *unstructured.Unstructured // with its earlier UID, and those of its owners
	now     *unstructured.Unstructured
	deleted []types.UID // of earlier objects of its name
}

// Writes counts the steps that change something.
func (p *Plan) Writes() (n int) {
	for _, s := range p.Steps {
		if s.Action != Skip {
			n++
		}
	}
	return n
}

// situation is the planner's input.
type situation struct {
	target historyapi.Object
	states []historyapi.State
	// owners has those that are not among the states.
	owners owners
	// volumes has the volumes of deleted claims by name: nil if one is gone, no entry if unreadable.
	volumes map[string]*corev1.PersistentVolume
	// replace has the objects whose update changes an immutable field, and whether a new one is valid.
	replace map[historyapi.Object]bool
}

func plan(in situation) ([]Step, owners) {
	known, adopted := in.owners.with(in.states), in.adoptions()
	for _, s := range in.states {
		if in.replace[s.Object] {
			known[s.Then.GetUID()] = ""
		}
	}
	steps := []Step{}
	for _, s := range in.states {
		if s.Object != in.target && s.Last == nil && !s.Unknown && !wasDeleted(s) {
			continue // What only controllers did stays.
		}
		step, due := in.step(s, known)
		if step.Action == Delete && adopted[s.Now.GetUID()].Name != "" {
			step = step.skipped(fmt.Sprintf("the older %s would be deleted with it: use `kubectl delete --cascade=orphan`", adopted[s.Now.GetUID()]))
		}
		if due && s.Object == in.target && step.Action == Skip {
			return []Step{step}, known // Its content and dependents share its fate.
		} else if due {
			steps = append(steps, step)
		}
	}
	skipOrphans(steps, known)
	in.keepSuccessors(steps)
	slices.SortFunc(steps, func(a, b Step) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.Object.Namespace, b.Object.Namespace), cmp.Compare(a.Object.String(), b.Object.String()))
	})
	return steps, known
}

// live returns the present object, unless it is being deleted.
func live(s historyapi.State) *unstructured.Unstructured {
	if s.Now == nil || s.Now.GetDeletionTimestamp() != nil {
		return nil
	}
	return s.Now
}

// wasDeleted reports whether the earlier object is gone, even if another has its name now.
func wasDeleted(s historyapi.State) bool {
	return s.Then != nil && (live(s) == nil || s.Now.GetUID() != s.Then.GetUID())
}

func deletedUIDs(s historyapi.State) []types.UID {
	if !wasDeleted(s) {
		return nil
	}
	return []types.UID{s.Then.GetUID(), cmp.Or(s.Final, s.Then).GetUID()}
}

func (in situation) step(s historyapi.State, known owners) (_ Step, due bool) {
	step, named := Step{Object: s.Object, now: live(s)}, s.Object == in.target
	some := cmp.Or(s.Then, step.now)
	switch {
	case some != nil && derived(some) && (!named || step.now == nil):
		return step.skipped("its controller maintains it: undo its owner"), named
	case s.Unknown:
		return step.skipped("its earlier state is no longer kept"), true
	case some == nil:
		return step, false
	case s.Then == nil:
		step.Action, step.Notes = Delete, consequencesOfDeleting(s.Object)
	case step.now == nil:
		step.Action, step.desired = Create, recreated(s)
	default:
		step = in.update(s)
		// A reference to an owner that is yet to be created appears with its earlier UID.
		step.Fields = historyapi.Diff(step.now, known.rewrite(step.desired, true), false)
	}
	if why := in.obstacle(s, step.Action); why != "" {
		return step.skipped(why), true
	}
	if step.Action == Update && len(step.Fields) == 0 && known.complete(step.desired) && !ownsFields(step.now) {
		return step, false
	}
	step.Notes, step.deleted = slices.Concat(step.Notes, in.reverters(step), midRelease(step.desired), stuckRollout(step)), deletedUIDs(s)
	return step, true
}

func (in situation) update(s historyapi.State) Step {
	step := Step{Action: Update, Object: s.Object, now: s.Now, desired: reverted(s)}
	switch valid, immutable := in.replace[s.Object]; {
	case valid:
		step.Action, step.desired, step.Notes = Replace, recreated(s), []string{"a field is immutable, so the object is deleted first, with what it still owns"}
	case resourceOf(s.Object) != "services":
	case immutable:
		step.Notes = []string{"it keeps its present address"}
	default:
		adopt(step.desired, s.Then, serviceAddress...)
	}
	return step
}

func (s Step) skipped(why string) Step {
	return Step{Action: Skip, Object: s.Object, Notes: []string{why}}
}

// keepSuccessors deletes no claim and no claim's owner if an earlier claim cannot be restored. Its
// data may have been moved to a newer one.
func (in situation) keepSuccessors(steps []Step) {
	skipped := map[historyapi.Object]bool{}
	for _, s := range steps {
		skipped[s.Object] = s.Action == Skip
	}
	lost := slices.IndexFunc(in.states, func(s historyapi.State) bool {
		return resourceOf(s.Object) == claims && live(s) == nil && skipped[s.Object]
	})
	if lost < 0 {
		return
	}
	risk := fmt.Sprintf("may have the only copy of the data of %s: if not, delete it with kubectl", in.states[lost].Object)
	owned := in.byOwners(func(s historyapi.State) bool { return resourceOf(s.Object) == claims && isNewer(s) })
	for i, s := range steps {
		if s.Action != Delete {
			continue
		}
		if resourceOf(s.Object) == claims {
			steps[i] = s.skipped("it " + risk)
		} else if claim, owns := owned[s.now.GetUID()]; owns {
			steps[i] = s.skipped(fmt.Sprintf("it owns %s, which %s", claim, risk))
		}
	}
}

// skipOrphans skips the objects that the garbage collector would delete, because none of their owners
// exists or is created.
func skipOrphans(steps []Step, known owners) {
	for again := true; again; {
		again = false
		created := map[types.UID]bool{}
		for _, s := range steps {
			if s.Action == Create || s.Action == Replace {
				created[s.desired.GetUID()] = true
			}
		}
		for i, s := range steps {
			if s.Action != Create {
				continue
			}
			refs := s.desired.GetOwnerReferences()
			orphan := len(refs) > 0
			for _, ref := range refs {
				orphan = orphan && known.present(ref.UID) == "" && !created[ref.UID]
			}
			if orphan {
				steps[i], again = s.skipped(fmt.Sprintf("its owner %s no longer exists", historyapi.Object{Kind: refs[0].Kind, Name: refs[0].Name})), true
			}
		}
	}
}
