package undo

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

const requestTimeout = 35 * time.Second

// TerminatingError means that the target cannot be restored until its deletion has ended.
type TerminatingError struct{ Object historyapi.Object }

func (e TerminatingError) Error() string {
	return fmt.Sprintf("%s is still being deleted, which cannot be cancelled: `xebec why` says what it waits for", e.Object)
}

// Client plans and applies undos with the permissions of one caller.
type Client struct {
	history historyapi.Client
	typed   kubernetes.Interface
	dynamic dynamic.Interface
}

// New returns a client that sends all requests with config.
func New(config *rest.Config) (*Client, error) {
	config = rest.CopyConfig(config)
	config.QPS, config.RateLimiter, config.Timeout = -1, nil, requestTimeout // It sends one request at a time.
	config.WarningHandlerWithContext = rest.NoWarnings{}
	typed, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	untyped, err := dynamic.NewForConfig(config)
	return &Client{historyapi.Client{REST: typed.CoreV1().RESTClient()}, typed, untyped}, err
}

// Plan changes nothing. A request that cannot be planned gets a BadRequest or a [TerminatingError].
func (c *Client) Plan(ctx context.Context, r Request) (p *Plan, err error) {
	if r.Target.Name == "" {
		return nil, apierrors.NewBadRequest("name the object to undo")
	}
	p, restored := &Plan{Request: r}, int64(0)
	if r.To.IsZero() && r.Before == 0 {
		if p.Change, restored, err = c.lastChange(ctx, r); err != nil {
			return nil, err
		}
		p.Before = p.Change.Revision
	}
	var in situation
	if in.states, err = c.states(ctx, p); err != nil {
		return nil, err
	}
	if in.target = p.Target; restored > 0 {
		p.Notes = append(p.Notes, "An undo has already restored it. This completes that, and leaves later changes alone.")
		in.states = slices.DeleteFunc(in.states, func(s historyapi.State) bool {
			unfinished := s.Last == nil || s.Last.Revision < restored || s.Last.Manager == historyapi.UndoManager && live(s) != nil && ownsFields(s.Now)
			return s.Then == nil || !unfinished
		})
	}
	if in.owners, err = c.findOwners(ctx, in.states); err != nil {
		return nil, err
	}
	if in.volumes, err = c.findVolumes(ctx, in.states); err != nil {
		return nil, err
	}
	p.Steps, p.owners = plan(in)
	if in.replace, err = c.findReplacements(ctx, p); err != nil {
		return nil, err
	}
	p.Steps, p.owners = plan(in)
	return p, nil
}

// lastChange returns the last deletion of the target, or change of a person. If that is an undo's
// creation of a namespace or definition, it returns that revision and the deletion before it: repeating
// a command that was interrupted must not delete what it has restored. A replacement counts from its
// deletion.
func (c *Client) lastChange(ctx context.Context, r Request) (_ *historyapi.Change, restored int64, _ error) {
	list, err := c.history.Changes(ctx, historyapi.Query{}.Of(r.Target))
	if err != nil {
		return nil, 0, err
	}
	changes := slices.DeleteFunc(list.Flat(), func(c historyapi.Change) bool { return c.Automatic && c.Verb != historyapi.Deleted })
	switch {
	case !r.Only && isContainer(r.Target) && len(changes) > 1 && changes[0].Verb == historyapi.Created && changes[0].Manager == historyapi.UndoManager:
		return &changes[1], changes[0].Revision, nil
	case !r.Only && r.Target.IsNamespace() && (len(changes) == 0 || changes[0].Verb != historyapi.Deleted):
		return nil, 0, apierrors.NewBadRequest(fmt.Sprintf("the history has no deletion of namespace %s to take back: say how far to go, as in --to 10m", r.Target.Name))
	case len(changes) == 0:
		return nil, 0, apierrors.NewBadRequest(fmt.Sprintf("the history has no change that a person made to %s: check the name and the namespace, or give --to", r.Target))
	case len(changes) > 1 && changes[0].Replaces(changes[1]):
		if restored, err := c.onlyRestored(ctx, changes[1], changes[0]); err != nil || !restored {
			return &changes[1], 0, err
		}
	}
	return &changes[0], 0, nil
}

// onlyRestored tells the undo of a deletion from a replacement of the object.
func (c *Client) onlyRestored(ctx context.Context, deletion, creation historyapi.Change) (bool, error) {
	if creation.Manager != historyapi.UndoManager {
		return false, nil
	}
	states, err := c.history.States(ctx, historyapi.Query{Before: deletion.Revision, Secrets: true}.Of(deletion.Object))
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(states.Items, func(s historyapi.State) bool {
		return s.Then != nil && s.Now != nil && len(historyapi.Diff(s.Now, reverted(s), false)) == 0
	}), nil
}

// states reads the target and what belongs to it.
func (c *Client) states(ctx context.Context, p *Plan) ([]historyapi.State, error) {
	q := historyapi.Query{Since: p.To, Before: p.Before, Secrets: true, Earlier: p.Target.IsNamespace()}
	own, err := c.history.States(ctx, q.Of(p.Target))
	if err != nil {
		return nil, err
	}
	if p.Redo = own.Revision + 1; len(own.Items) == 0 {
		p.Notes = append(p.Notes, "It exists neither then nor now: check the name and the namespace, or choose another point.")
		return nil, nil
	}
	root := own.Items[0]
	if p.Target = root.Object; root.Then != nil && root.Now != nil && live(root) == nil {
		return nil, TerminatingError{p.Target}
	}
	if err := c.checkNamespace(ctx, p, root); err != nil || p.Only || !affectsOthers(root) {
		return own.Items, err
	}
	if q.Namespace, q.Deleted = p.Target.Namespace, root.Then != nil; p.Target.IsNamespace() {
		q.Namespace, q.Deleted = p.Target.Name, false
	}
	all, err := c.history.States(ctx, q)
	if apierrors.IsForbidden(err) {
		all, err = &historyapi.States{Coverage: historyapi.Coverage{Restricted: true}}, nil
	}
	if err != nil {
		return nil, err
	}
	for _, missing := range all.Missing {
		p.Notes = append(p.Notes, "No longer kept, and so not restored: "+missing+".")
	}
	if root.Then == nil {
		if _, adopted := (situation{states: all.Items}).adoptions()[root.Now.GetUID()]; adopted {
			return append(own.Items, all.Items...), nil // The planner sees that too, and only skips the root.
		}
		return own.Items, nil
	} else if !p.Target.IsNamespace() {
		return withDependents(root, all.Items), nil
	} else if all.Restricted {
		p.Notes = append(p.Notes, "Kinds that you may not list are left out.")
	}
	return all.Items, nil
}

// affectsOthers reports whether the undo of an object may concern further ones.
func affectsOthers(s historyapi.State) bool {
	if s.Then == nil {
		return !s.Unknown && live(s) != nil && !isContainer(s.Object)
	}
	return s.Object.IsNamespace() || resourceOf(s.Object) == statefulSets || wasDeleted(s)
}

// checkNamespace rejects an undo in a namespace that is gone, and into one that only has the same name.
func (c *Client) checkNamespace(ctx context.Context, p *Plan, s historyapi.State) error {
	if s.Object.IsNamespace() && wasDeleted(s) && live(s) != nil {
		if !p.Merge && origin(s.Now) != origin(s.Then) {
			return apierrors.NewBadRequest(fmt.Sprintf("%s was deleted and created again, perhaps for other users: give --merge to restore the earlier content into it", s.Object))
		}
		p.Notes = append(p.Notes, "The namespace was created again since. Its present users get the earlier content.")
	}
	if s.Object.Namespace == "" {
		return nil
	}
	_, err := c.typed.CoreV1().Namespaces().Get(ctx, s.Object.Namespace, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return apierrors.NewBadRequest(fmt.Sprintf("namespace %s does not exist: use `xebec undo namespace/%[1]s`", s.Object.Namespace))
	}
	return nil
}

// findOwners looks up by name the owners that are not among the states.
func (c *Client) findOwners(ctx context.Context, states []historyapi.State) (owners, error) {
	found := owners{}.with(states)
	mapper := restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(c.typed.Discovery()))
	for _, s := range states {
		if s.Then == nil || derived(s.Then) {
			continue
		}
		for _, ref := range s.Then.GetOwnerReferences() {
			if _, known := found[ref.UID]; known {
				continue
			}
			switch owner, err := c.getOwner(ctx, mapper, ref, s.Object.Namespace); {
			case apierrors.IsForbidden(err):
				found[ref.UID] = ref.UID
			case meta.IsNoMatchError(err), apierrors.IsNotFound(err), err == nil && owner.GetDeletionTimestamp() != nil:
				found[ref.UID] = ""
			case err != nil:
				return nil, fmt.Errorf("read the owner of %s: %w", s.Object, err)
			default:
				found[ref.UID] = owner.GetUID()
			}
		}
	}
	return found, nil
}

func (c *Client) getOwner(ctx context.Context, mapper meta.RESTMapper, ref metav1.OwnerReference, namespace string) (*unstructured.Unstructured, error) {
	mapping, err := mapper.RESTMapping(schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).GroupKind())
	if err != nil {
		return nil, err
	} else if mapping.Scope.Name() == meta.RESTScopeNameRoot {
		namespace = ""
	}
	return c.dynamic.Resource(mapping.Resource).Namespace(namespace).Get(ctx, ref.Name, metav1.GetOptions{})
}

func (c *Client) findVolumes(ctx context.Context, states []historyapi.State) (map[string]*corev1.PersistentVolume, error) {
	found := map[string]*corev1.PersistentVolume{}
	for _, s := range states {
		if resourceOf(s.Object) != claims || !wasDeleted(s) || text(final(s), "spec", "volumeName") == "" {
			continue
		}
		name := text(final(s), "spec", "volumeName")
		switch volume, err := c.typed.CoreV1().PersistentVolumes().Get(ctx, name, metav1.GetOptions{}); {
		case err == nil:
			found[name] = volume
		case apierrors.IsNotFound(err):
			found[name] = nil
		case !apierrors.IsForbidden(err):
			return nil, fmt.Errorf("read the volume of %s: %w", s.Object, err)
		}
	}
	return found, nil
}

// findReplacements asks the server, with dry runs, which updates change an immutable field. It
// validates a new object before it finds that the name is taken, so the replacement is known to be
// acceptable before anything is deleted.
func (c *Client) findReplacements(ctx context.Context, p *Plan) (map[historyapi.Object]bool, error) {
	found, dryRun := map[historyapi.Object]bool{}, []string{metav1.DryRunAll}
	for _, s := range p.Steps {
		if s.Action != Update || !slices.Contains(replaceable, resourceOf(s.Object)) {
			continue
		}
		o := p.owners.rewrite(s.desired, false)
		update := over(o, s.now)
		update.SetResourceVersion("")
		_, err := c.resource(s).Update(ctx, update, metav1.UpdateOptions{DryRun: dryRun})
		if apierrors.IsInvalid(err) {
			_, err = c.resource(s).Create(ctx, o, metav1.CreateOptions{DryRun: dryRun})
			found[s.Object] = apierrors.IsAlreadyExists(err)
		}
		if unavailable(err) {
			return nil, fmt.Errorf("try the update of %s: %w", s.Object, err)
		}
	}
	return found, nil
}
