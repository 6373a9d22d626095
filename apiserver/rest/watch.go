package rest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/fairness"
	"github.com/xebec-io/xebec/internal/kube/seconds"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	minWatch      = 30 * time.Minute // a watch without a timeout ends after one to two times this
	bookmarkEvery = time.Minute
	// bookmarkBefore is how long before its end a watch gets a final bookmark, from which the
	// client can resume.
	bookmarkBefore = 2 * time.Second
	// initialEventsTimeout is the time that a client has to read the initial events, during which
	// the watch holds a seat.
	initialEventsTimeout = 2 * time.Minute
	// drainTimeout is the time that a client has to read the remaining events after the watch ends.
	drainTimeout = time.Minute
)

// stream is the state of one watch request.
type stream struct {
	*call
	selection *selection
	watcher   *cache.Watcher
	bookmarks bool
	nodeView  bool
	out       *bufio.Writer // unflushed output; nil if there is none
	table     *metav1.TableOptions
	meta      runtime.TypeMeta // the kind and apiVersion of the objects
	head      []byte           // the encoded prefix of the last object
}

var envelopeTail = codec.AppendTail(nil)

func (c *call) watch() error {
	o, s, err := c.listOptions()
	if err != nil {
		return err
	}
	if err := c.waitForVersion(o.ResourceVersion); err != nil {
		return err
	}
	st := &stream{call: c, selection: s, bookmarks: o.AllowWatchBookmarks, nodeView: c.wantsNodeView()}
	st.meta.APIVersion, st.meta.Kind = c.kind().ToAPIVersionAndKind()
	if c.media.as == "Table" {
		if st.table, err = c.tableOptions(); err != nil {
			return err
		}
	}
	kind := c.api.Cache.Kind(c.resource)
	var initial cache.State
	sendInitial := o.SendInitialEvents != nil && *o.SendInitialEvents
	if sendInitial || o.ResourceVersion == "" || o.ResourceVersion == "0" {
		initial, st.watcher = kind.SelectAndWatch(s.scope)
	} else {
		after, err := parseVersion(o.ResourceVersion)
		if err != nil {
			return err
		}
		if st.watcher, err = kind.Watch(s.scope, after); err != nil {
			st.begin()
			// As an HTTP status, it would make client-go's RetryWatcher retry the same version
			// forever.
			st.sendError(err)
			return nil
		}
	}
	length := time.Duration(float64(minWatch) * (1 + rand.Float64()))
	if o.TimeoutSeconds != nil && *o.TimeoutSeconds > 0 {
		length = seconds.Duration(*o.TimeoutSeconds)
	}
	end, following := time.Now().Add(length), false
	defer func() {
		if !following {
			st.watcher.Close()
		}
	}()

	st.begin()
	// A client that does not read blocks a write, which no context interrupts. In-process requests
	// have no deadlines.
	connection := http.NewResponseController(c.w)
	if sendInitial {
		_ = connection.SetWriteDeadline(time.Now().Add(min(initialEventsTimeout, length+drainTimeout)))
		err = st.sendState(kind, initial)
	}
	_ = connection.SetWriteDeadline(time.Now().Add(length + drainTimeout))
	fairness.WatchInitialized(c.context())
	if following = err == nil; following {
		c.continueWith(func() { st.follow(end) })
	} else {
		st.sendError(err)
	}
	return nil
}

// follow sends the events after the initial ones, and closes the watcher.
func (s *stream) follow(end time.Time) {
	defer s.watcher.Close()
	ctx, cancel := context.WithDeadline(s.context(), end)
	defer cancel()
	defer context.AfterFunc(s.api.Serving, cancel)()
	defer s.flush() // in case the watch ended early
	// After a CRD change the client simply reconnects.
	if err := s.run(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, cache.ErrEnded) {
		s.sendError(err)
	}
}

// begin sends the response header. Later errors are sent as watch events.
func (s *stream) begin() {
	media := string(s.media.format)
	if s.media.format == codec.Protobuf {
		media += ";stream=watch"
	}
	s.w.Header().Set("Content-Type", media)
	s.w.Header().Set("Cache-Control", "no-cache, private")
	s.w.WriteHeader(http.StatusOK)
}

// sendState sends the initial events, and the bookmark that marks their end.
func (s *stream) sendState(kind *cache.Kind, state cache.State) (err error) {
	state.Range(s.selection.prefix(kind), "", func(o *cache.Object) bool {
		var ok bool
		if ok, err = s.selection.has(o); ok {
			err = s.send(watch.Added, o)
		}
		return err == nil
	})
	if err != nil || !s.bookmarks {
		return err
	}
	return s.sendBookmark(state.Revision, map[string]string{metav1.InitialEventsAnnotationKey: "true"})
}

// run sends events until ctx ends.
func (s *stream) run(ctx context.Context) error {
	for bookmark := false; ctx.Err() == nil; bookmark = s.bookmarks {
		period, cancel := context.WithTimeout(ctx, s.untilBookmark(ctx))
		err := s.sendEvents(ctx, period.Done(), bookmark)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// sendEvents sends events until end is closed, and flushes whenever it has caught up. If bookmark
// is set, it sends one before the first flush. It selects on only two channels, because each costs
// every watcher a lock per flush.
func (s *stream) sendEvents(ctx context.Context, end <-chan struct{}, bookmark bool) error {
	var buffer []cache.Event
	for batched := false; ; {
		events, seen, more, err := s.watcher.Poll(buffer[:0])
		// A client that was slow to read must get nothing from after its revocation.
		if err != nil || ctx.Err() != nil {
			return err
		}
		if buffer = events; s.nodeView && len(events) > 0 {
			events, batched = forNodes(events), true
		}
		for i := range events {
			if err := s.event(&events[i]); err != nil {
				return err
			}
		}
		clear(buffer) // An idle watch must not keep old revisions in memory.
		if more == nil {
			continue
		}
		if bookmark {
			if err := s.sendBookmark(seen, nil); err != nil {
				return err
			}
			bookmark = false
		}
		if err := s.flush(); err != nil {
			return err
		}
		if batched {
			wait.For(ctx, s.pause())
			batched = false
		}
		select {
		case <-more:
		case <-end:
			return nil
		}
	}
}

// untilBookmark returns the time to the next bookmark: a minute, or less so that one is sent just
// before the watch ends.
func (s *stream) untilBookmark(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	if left := time.Until(deadline) - bookmarkBefore; left > 0 && left < bookmarkEvery {
		return left
	}
	return bookmarkEvery
}

// event sends an event as the selectors see it: an object that stops matching is reported as
// deleted.
func (s *stream) event(e *cache.Event) error {
	is, err := s.selection.has(e.Object)
	if err != nil {
		return err
	}
	was := false
	if e.Old != nil {
		if was, err = s.selection.has(e.Old); err != nil {
			return err
		}
	}
	switch {
	case e.Type == cache.Deleted && was:
		return s.send(watch.Deleted, e.Object)
	case e.Type == cache.Deleted:
		return nil
	case is && was:
		return s.send(watch.Modified, e.Object)
	case is:
		return s.send(watch.Added, e.Object)
	case was:
		return s.send(watch.Deleted, e.Old.At(e.Object.Revision))
	}
	return nil
}

// send writes one event, using the object's cached encoding.
func (s *stream) send(t watch.EventType, o *cache.Object) error {
	switch {
	case s.media.as != "":
		b, err := s.transformedEvent(o)
		if err != nil {
			return err
		}
		s.frame(t, b)
		return nil
	case s.nodeView && t != watch.Bookmark:
		view, err := o.NodeView()
		if err != nil {
			return err
		}
		s.head = codec.AppendHead(s.head[:0], s.meta, len(view.Proto))
		s.frame(t, s.head, view.Proto, envelopeTail)
		return nil
	case s.media.format == codec.Protobuf:
		message, err := o.Proto()
		if err != nil {
			return err
		}
		s.head = codec.AppendHead(s.head[:0], s.meta, message.Len())
		s.frame(t, s.head, message.Own, message.Shared, envelopeTail)
		return nil
	}
	b, err := o.JSON()
	if err != nil {
		return err
	}
	if s.head == nil {
		s.head = codec.JSONHead(s.meta.APIVersion, s.meta.Kind)
	}
	s.frame(t, s.head, b[1:])
	return nil
}

func (s *stream) transformedEvent(o *cache.Object) ([]byte, error) {
	if s.media.as != "Table" {
		item, err := o.Metadata()
		if err != nil {
			return nil, err
		}
		return codec.Encode(item, s.metaKind("PartialObjectMetadata"), s.media.format)
	}
	p := &page{objects: []*cache.Object{o}}
	p.ResourceVersion = strconv.FormatInt(int64(o.Revision), 10)
	t, err := s.tableJSON(p, s.table, time.Now())
	if err != nil {
		return nil, err
	}
	s.table.NoHeaders = true // only the first event has the column definitions
	return bytes.Join(t, nil), nil
}

// sendBookmark sends a bookmark event: an object with only the resourceVersion that the watch has
// reached.
func (s *stream) sendBookmark(revision kv.Revision, annotations map[string]string) error {
	obj := s.resource.New()
	obj.SetAnnotations(annotations)
	return s.send(watch.Bookmark, cache.NewObject(s.resource, "", revision, nil, obj))
}

func (s *stream) sendError(err error) {
	status := StatusOf(err)
	b, err := codec.Encode(&status, statusKind, s.media.format)
	if err != nil {
		return
	}
	s.frame(watch.Error, b)
	s.flush() // fails only if the client has disconnected
}

// buffer returns the output buffer. It is pooled, because most watches have nothing to send most of
// the time.
func (s *stream) buffer() *bufio.Writer {
	if s.out == nil {
		s.out = getWriter(s.w)
	}
	return s.out
}

// flush sends all buffered events.
func (s *stream) flush() error {
	if s.out != nil {
		err := putWriter(s.out)
		s.out = nil
		if err != nil {
			return err
		}
	}
	return http.NewResponseController(s.w).Flush()
}

// frame writes a WatchEvent whose object is the concatenation of parts. In JSON it is an object and
// a newline; in protobuf it is a length-prefixed message:
//
//	length (4 bytes, big endian)  0a type  12 { 0a object }
//
// A connection error is kept in s.out and returned by the next flush.
func (s *stream) frame(t watch.EventType, parts ...[]byte) {
	out := s.buffer()
	_, alone := s.w.(*socket) // a WebSocket message has its own length prefix
	if alone {
		defer s.flush()
	}
	if s.media.format == codec.JSON {
		out.WriteString(`{"type":"` + string(t) + `","object":`)
		for _, p := range parts {
			out.Write(bytes.TrimSuffix(p, []byte("\n")))
		}
		out.WriteString("}\n")
		return
	}
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	head := protowire.AppendTag(append(out.AvailableBuffer(), 0, 0, 0, 0), 1, protowire.BytesType)
	head = protowire.AppendString(head, string(t))
	head = protowire.AppendTag(head, 2, protowire.BytesType)
	head = protowire.AppendVarint(head, uint64(protowire.SizeTag(1)+protowire.SizeBytes(size)))
	head = protowire.AppendTag(head, 1, protowire.BytesType)
	head = protowire.AppendVarint(head, uint64(size))
	binary.BigEndian.PutUint32(head, uint32(len(head)-4+size))
	if alone {
		head = head[4:]
	}
	out.Write(head)
	for _, p := range parts {
		out.Write(p)
	}
}
