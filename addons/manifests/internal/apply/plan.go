package apply

import (
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/apis/manifestapi"
)

// source is a set during a pass.
type source struct {
	*manifestapi.Set
	Result
	files   map[string][]manifestapi.File // by part
	objects []*object
	names   manifestapi.Names
	// unsaved is true if the inventory has changed since it was written.
	unsaved bool
	// awaitsCharts is true until the charts of this generation are deployed.
	awaitsCharts bool
}

type object struct {
	*unstructured.Unstructured
	source     *source
	part, file string
}

func (s *source) fail(format string, args ...any) {
	s.Problems = append(s.Problems, fmt.Sprintf(format, args...))
}

// parse adds the objects of a part.
func (s *source) parse(part string, files []manifestapi.File) {
	s.files[part] = files
	for _, f := range files {
		objects, err := f.Objects()
		if err != nil {
			s.fail("%v", err)
		}
		if len(s.objects)+len(objects) > manifestapi.MaxObjects {
			s.fail("%s: there are more than %d objects: install large applications as charts", f.Name, manifestapi.MaxObjects)
			continue
		}
		for _, o := range objects {
			s.names.Add(o)
			if id := manifestapi.IDOf(o); id.Group == helmapi.Group && id.Kind == helmapi.ChartKind {
				s.Charts = append(s.Charts, types.NamespacedName{Namespace: id.Namespace, Name: id.Name})
			}
			s.objects = append(s.objects, &object{o, s, part, f.Name})
		}
	}
}

func (s *source) entry(id manifestapi.ID) *manifestapi.Entry {
	if i := slices.IndexFunc(s.Status.Inventory, func(e manifestapi.Entry) bool { return e.ID == id }); i >= 0 {
		return &s.Status.Inventory[i]
	}
	return nil
}

// record puts an object into the inventory.
func (s *source) record(id manifestapi.ID, o *object) {
	if e := s.entry(id); e == nil {
		s.Status.Inventory, s.unsaved = append(s.Status.Inventory, manifestapi.Entry{ID: id, Part: o.part, File: o.file}), true
	} else if e.Part != o.part || e.File != o.file {
		e.Part, e.File, s.unsaved = o.part, o.file, true
	}
}

func (s *source) forget(id manifestapi.ID) {
	s.Status.Inventory, s.unsaved = slices.DeleteFunc(s.Status.Inventory, func(e manifestapi.Entry) bool { return e.ID == id }), true
}

// dropped reports whether the set's text says that it no longer has an entry.
func (s *source) dropped(e manifestapi.Entry) bool {
	files, known := s.files[e.Part]
	return known && !s.names[e.ID] && !manifestapi.Holds(files, e)
}

// hold returns until when a dropped object has to stay, or "". It may have moved into a file that
// cannot be parsed, or be replaced by an object or a chart that is not there yet.
func (s *source) hold(id manifestapi.ID, now time.Time) string {
	// A chart may be failing because of the HelmChartConfig that was dropped.
	configuresChart := id.Group == helmapi.Group && slices.Contains(s.Charts, types.NamespacedName{Namespace: id.Namespace, Name: id.Name})
	switch {
	case len(s.Problems) > 0:
		return "the problems are solved"
	case now.Before(s.Spec.PruneAfter.Time):
		return s.Spec.PruneAfter.UTC().Format(time.RFC3339)
	case s.awaitsCharts && !configuresChart:
		return "the charts are deployed; delete it if it is in their way"
	}
	return ""
}

// claims reports whether the set still needs an object.
func (s *source) claims(id manifestapi.ID, now time.Time) bool {
	e := s.entry(id)
	return s.names[id] || e != nil && !(s.dropped(*e) && s.hold(id, now) == "")
}

// surplus returns the objects that the set is to prune, in the order of that. Those that another set
// claims are left to it.
func (s *source) surplus(all []*source, now time.Time) (ids []manifestapi.ID) {
	for _, e := range slices.Clone(s.Status.Inventory) {
		if !s.dropped(e) {
			continue
		}
		until := s.hold(e.ID, now)
		switch i := slices.IndexFunc(all, func(other *source) bool { return other != s && other.claims(e.ID, now) }); {
		case until != "":
			s.Held, s.Again = append(s.Held, fmt.Sprintf("%s is not pruned until %s", e.ID, until)), len(s.Problems) == 0
		case i < 0:
			ids = append(ids, e.ID)
		case all[i].entry(e.ID) != nil:
			s.forget(e.ID)
		}
	}
	slices.SortStableFunc(ids, func(a, b manifestapi.ID) int { return stageOf(b) - stageOf(a) })
	return ids
}
