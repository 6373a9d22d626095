package admission

import (
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// reinvocation tracks which mutating webhooks and policies must be called again. They run in
// sequence, and those with reinvocationPolicy IfNeeded want to see later changes. So if anything
// changed, a second pass calls those after which the object was modified. There is no third pass.
type reinvocation struct {
	second  bool
	changed bool                // a webhook or policy changed the object
	waiting map[invocation]bool // already called; reinvoked if the object changes now
	again   map[invocation]bool // to be reinvoked in the second pass
}

// invocation identifies a webhook, or a policy with one binding and one param object.
type invocation struct{ kind, name, part, params string }

func (r *reinvocation) includes(t invocation) bool { return !r.second || r.again[t] }

func (r *reinvocation) register(t invocation) {
	if r.waiting == nil {
		r.waiting = map[invocation]bool{}
	}
	r.waiting[t] = true
}

func (r *reinvocation) objectChanged() {
	for t := range r.waiting {
		if r.again == nil {
			r.again = map[invocation]bool{}
		}
		r.again[t] = true
	}
	clear(r.waiting)
}

// mutated replaces Object with the result of a webhook or policy, which is in the version as.
func (a *Attributes) mutated(obj registry.Object, as *registry.Resource) error {
	obj, err := a.convert(obj, as, a.Resource)
	if err != nil {
		return err
	}
	if a.Resource.Default != nil && a.Sent.Empty() {
		a.Resource.Default(obj)
	}
	if !semantic.Equal(obj, a.Object) {
		a.replace(obj)
		a.reinvocation.changed = true
		a.reinvocation.objectChanged()
	}
	return nil
}
