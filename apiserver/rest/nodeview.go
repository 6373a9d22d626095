package rest

import (
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/internal/kube/nodeview"
)

// A write to a connection costs far more than the event in it. So after a batch, a watch of the nodes'
// view pauses for a time that grows with their number: 100 ms for 100 nodes on this master. The
// limit is the default of kube-proxy's minSyncPeriod.
const (
	pausePerWatcher = time.Millisecond
	maxPause        = time.Second
)

// wantsNodeView reports whether a watch asks for the view of package nodeview, and can have it. With
// a selector, an event that changes nothing in the view could still add or remove the object.
func (c *call) wantsNodeView() bool {
	if c.r.Header.Get(nodeview.Header) != nodeview.Name {
		return false
	}
	query := c.r.URL.Query()
	return c.media.format == codec.Protobuf && c.media.as == "" && query.Get("labelSelector")+query.Get("fieldSelector") == "" &&
		nodeview.Of(c.resource.New()) != nil
}

func (s *stream) pause() time.Duration {
	return min(time.Duration(s.watcher.Peers())*pausePerWatcher, maxPause)
}

var keySets = sync.Pool{New: func() any { return map[string]bool{} }}

// forNodes removes, in place, the modifications that leave the view as it was, and those that are
// followed by another event of their object.
func forNodes(events []cache.Event) []cache.Event {
	later := keySets.Get().(map[string]bool)
	defer keySets.Put(later)
	defer clear(later)
	first := len(events)
	for _, e := range slices.Backward(events) {
		if e.Type != cache.Modified || !later[e.Object.Key] && !sameView(e.Old, e.Object) {
			first--
			events[first], later[e.Object.Key] = e, true
		}
	}
	return events[first:]
}

// sameView is false after an error, which the watch then reports when it sends the object.
func sameView(a, b *cache.Object) bool {
	x, xErr := a.NodeView()
	y, yErr := b.NodeView()
	return xErr == nil && yErr == nil && x.Sum == y.Sum
}
