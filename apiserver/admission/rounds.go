package admission

import (
	"github.com/xebec-io/xebec/api/semantic"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// rounds tells whom a change has to be shown again. What users want to be changed happens one after the other, and some want to know what became of the object afterwards
// (reinvocationPolicy IfNeeded). So if anything was changed there is a second round, for those after whom something changed; and no third.
type rounds struct {
	second  bool
	changed bool          // by a user's wish
	waiting map[turn]bool // have been asked, and want to be asked again if something changes now
	again   map[turn]bool // something did
}

// turn is who is asked: a webhook, or a policy by one of its bindings with one of its params.
type turn struct{ kind, name, part, params string }

func (r *rounds) includes(t turn) bool { return !r.second || r.again[t] }

func (r *rounds) wantsMore(t turn) {
	if r.waiting == nil {
		r.waiting = map[turn]bool{}
	}
	r.waiting[t] = true
}

func (r *rounds) somethingChanged() {
	for t := range r.waiting {
		if r.again == nil {
			r.again = map[turn]bool{}
		}
		r.again[t] = true
	}
	clear(r.waiting)
}

// mutated gives Object the content that a user's wish made of it, in the version by which it was seen.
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
		a.rounds.changed = true
		a.rounds.somethingChanged()
	}
	return nil
}
