package filter

import (
	"k8s.io/utils/lru"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
)

// A search remembers at most maxWindowBytes of lines that may precede a match. Beyond that, it forgets
// the containers that have been silent longest.
const (
	maxWindowBytes = 2 << 20
	lineOverhead   = 64
	windowOverhead = 1 << 10
)

type container struct {
	node, namespace, pod, name string
	restart                    int
}

// window is the state of one container.
type window struct {
	unsent []store.Line
	bytes  int
	due    int // lines that are still to follow the last match
}

// Around wraps the visitor of a selection with Context. It passes on the matches, each with some lines
// of its container before and after it, and no line twice. Those before a match come only with it, so
// they may follow later lines of other containers.
func Around(before, after int, visit func(store.Line) error) func(store.Line) error {
	if before+after == 0 {
		return visit
	}
	total := 0
	windows := lru.NewWithEvictionFunc(0, func(_ lru.Key, w any) { total -= w.(*window).bytes + windowOverhead })
	return func(l store.Line) error {
		key := container{l.Node, l.Namespace, l.Pod, l.Container, l.Restart}
		found, ok := windows.Get(key)
		if !ok {
			found, total = new(window), total+windowOverhead
			windows.Add(key, found)
		}
		w := found.(*window)
		total -= w.bytes
		selected := w.add(l, before, after)
		for total += w.bytes; total > maxWindowBytes; {
			windows.RemoveOldest()
		}
		for _, line := range selected {
			if err := visit(line); err != nil {
				return err
			}
		}
		return nil
	}
}

// add returns the lines to pass on.
func (w *window) add(l store.Line, before, after int) (selected []store.Line) {
	switch {
	case !l.Context:
		for i := range w.unsent {
			w.unsent[i].Position = l.Position - 1 // A follower resumes after the last one that it got.
		}
		selected = append(w.unsent, l)
		*w = window{due: after}
	case w.due > 0:
		selected, w.due = []store.Line{l}, w.due-1
	default:
		w.unsent, w.bytes = append(w.unsent, l), w.bytes+len(l.Text)+lineOverhead
		for len(w.unsent) > before || w.bytes > maxWindowBytes/2 {
			w.bytes -= len(w.unsent[0].Text) + lineOverhead
			clear(w.unsent[:1])
			w.unsent = w.unsent[1:]
		}
	}
	return selected
}
