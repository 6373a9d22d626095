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
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/fairness"
	"github.com/xebec-io/xebec/internal/seconds"
)

const (
	minWatch      = 30 * time.Minute // a watch without a limit of its own ends after one to two times this
	bookmarkEvery = time.Minute
	// bookmarkBefore is how long before its end a watch gets its last bookmark, so that the client can go on from there.
	bookmarkBefore = 2 * time.Second
	// maxInitial is the time to read what is there at the beginning, during which a watch has a seat.
	maxInitial = 2 * time.Minute
	// lastWords is the time to read what was sent before the end.
	lastWords = time.Minute
)

// stream is one watch being answered.
type stream struct {
	*call
	selection *selection
	watcher   *cache.Watcher
	bookmarks bool
	out       *bufio.Writer // what waits to be flushed; nil: nothing
	table     *metav1.TableOptions
	meta      runtime.TypeMeta // of the objects
	head      []byte           // what stood before the last of them
}

var envelopeTail = codec.AppendTail(nil)

func (c *call) watch() error {
	o, s, err := c.listOptions()
	if err != nil {
		return err
	}
	if err := c.reach(o.ResourceVersion); err != nil {
		return err
	}
	st := &stream{call: c, selection: s, bookmarks: o.AllowWatchBookmarks}
	st.meta.APIVersion, st.meta.Kind = c.kind().ToAPIVersionAndKind()
	if c.media.as == "Table" {
		if st.table, err = c.tableOptions(); err != nil {
			return err
		}
	}
	kind := c.api.Cache.Kind(c.row)
	var initial cache.State
	sendInitial := o.SendInitialEvents != nil && *o.SendInitialEvents
	if sendInitial || o.ResourceVersion == "" || o.ResourceVersion == "0" {
		initial, st.watcher = kind.StateAndWatch(s.scope)
	} else {
		after, err := parseVersion(o.ResourceVersion)
		if err != nil {
			return err
		}
		if st.watcher, err = kind.Watch(s.scope, after); err != nil {
			st.begin()
			st.sendError(err) // as a status of HTTP, client-go's RetryWatcher would ask for the same version for ever
			return nil
		}
	}
	defer st.watcher.Close()

	length := time.Duration(float64(minWatch) * (1 + rand.Float64()))
	if o.TimeoutSeconds != nil && *o.TimeoutSeconds > 0 {
		length = seconds.Duration(*o.TimeoutSeconds)
	}
	ctx, cancel := context.WithTimeout(c.context(), length)
	defer cancel()
	defer context.AfterFunc(c.api.Serving, cancel)()

	st.begin()
	// A client that does not read blocks a write, which no context ends. Within the process there are no deadlines.
	connection := http.NewResponseController(c.w)
	if sendInitial {
		_ = connection.SetWriteDeadline(time.Now().Add(min(maxInitial, length+lastWords)))
		err = st.sendState(kind, initial)
	}
	_ = connection.SetWriteDeadline(time.Now().Add(length + lastWords))
	fairness.Settled(c.context())
	defer st.flush() // what is left if the end came early
	if err == nil {
		err = st.run(ctx)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, cache.ErrEnded) { // who watched a kind whose rules have changed goes on by himself
		st.sendError(err)
	}
	return nil
}

// begin sends the header. From here on errors are events.
func (s *stream) begin() {
	media := string(s.media.format)
	if s.media.format == codec.Protobuf {
		media += ";stream=watch"
	}
	s.w.Header().Set("Content-Type", media)
	s.w.Header().Set("Cache-Control", "no-cache, private")
	s.w.WriteHeader(http.StatusOK)
}

// sendState tells the client everything that is there, and where it ends.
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

// run sends what happens until ctx ends.
func (s *stream) run(ctx context.Context) error {
	for bookmark := false; ctx.Err() == nil; bookmark = s.bookmarks {
		period, cancel := context.WithTimeout(ctx, s.untilBookmark(ctx))
		err := s.follow(period.Done(), bookmark)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// follow sends events until the end, and flushes when nothing more is waiting; the first time perhaps with a bookmark.
// It waits on two channels only, because each costs every watcher a lock for every flush.
func (s *stream) follow(end <-chan struct{}, bookmark bool) error {
	var buffer []cache.Event
	for {
		events, seen, more, err := s.watcher.Poll(buffer[:0])
		if err != nil {
			return err
		}
		for i := range events {
			if err := s.event(&events[i]); err != nil {
				return err
			}
		}
		if buffer = events; more == nil {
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
		select {
		case <-more:
		case <-end:
			return nil
		}
	}
}

// untilBookmark is a minute, or less so that one comes just before the end.
func (s *stream) untilBookmark(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	if left := time.Until(deadline) - bookmarkBefore; left > 0 && left < bookmarkEvery {
		return left
	}
	return bookmarkEvery
}

// event sends a change as the client sees it: to one who selects, an object that stops matching is deleted.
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

// send writes one event around the object's shared bytes.
func (s *stream) send(t watch.EventType, o *cache.Object) error {
	switch {
	case s.media.as != "":
		b, err := s.transformedEvent(o)
		if err != nil {
			return err
		}
		s.frame(t, b)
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
		obj, err := o.Decoded()
		if err != nil {
			return nil, err
		}
		return codec.Encode(meta.AsPartialObjectMetadata(obj), s.metaKind("PartialObjectMetadata"), s.media.format)
	}
	p := &page{objects: []*cache.Object{o}}
	p.ResourceVersion = strconv.FormatInt(int64(o.Revision), 10)
	t, err := s.tableJSON(p, s.table, time.Now())
	if err != nil {
		return nil, err
	}
	s.table.NoHeaders = true // the first event has them
	return bytes.Join(t, nil), nil
}

// sendBookmark tells how far the client has seen everything: an object with nothing but a resourceVersion.
func (s *stream) sendBookmark(revision kv.Revision, annotations map[string]string) error {
	obj := s.row.New()
	obj.SetAnnotations(annotations)
	return s.send(watch.Bookmark, cache.NewObject(s.row, "", revision, nil, obj))
}

func (s *stream) sendError(err error) {
	status := StatusOf(err)
	b, err := codec.Encode(&status, statusKind, s.media.format)
	if err != nil {
		return
	}
	s.frame(watch.Error, b)
	s.flush() // if the client is gone, there is nobody to tell
}

// buffer borrows one while the watch has something to send: most watches, most of the time, have not.
func (s *stream) buffer() *bufio.Writer {
	if s.out == nil {
		s.out = borrow(s.w)
	}
	return s.out
}

// flush sends everything that waits, at once.
func (s *stream) flush() error {
	if s.out != nil {
		err := giveBack(s.out)
		s.out = nil
		if err != nil {
			return err
		}
	}
	return http.NewResponseController(s.w).Flush()
}

// frame writes a WatchEvent whose object consists of parts. In JSON it is an object and a line end; in protobuf a message behind its length:
//
//	length (4 bytes, big endian)  0a type  12 { 0a object }
//
// An error of the connection stays in s.out and shows when it is flushed.
func (s *stream) frame(t watch.EventType, parts ...[]byte) {
	out := s.buffer()
	_, alone := s.w.(*socket) // there an event is a message, which has a length of its own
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
