package search

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

// input is one node's response to a search.
type input struct {
	node     string
	messages chan logsapi.Message // closed after err is set
	err      error

	head     logsapi.Message // its next line
	position uint64          // 0 until the node has answered
	reported bool            // a Missing was sent for it
}

// merge sends the stored lines of all nodes in the order of their times, and End. It then tells
// ended up to which position each node was searched, and whether it was reported as missing.
func (s *server) merge(ctx context.Context, out *stream, q logsapi.Query, request nodeRequest, peers map[string]string, ended func(node string, position uint64, reported bool)) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var inputs []*input
	for _, node := range slices.Sorted(maps.Keys(peers)) {
		in := &input{node: node, messages: make(chan logsapi.Message, 1)}
		inputs = append(inputs, in)
		calls.Go(func() {
			defer close(in.messages)
			in.err = s.call(ctx, node, peers[node], request, func(m logsapi.Message) error { return sendTo(ctx, in.messages, m) })
		})
	}

	// queue has the inputs that have a line, with the next line last.
	var queue []*input
	advance := func(in *input) error {
		ok, err := in.advance(out)
		if ok {
			at, _ := slices.BinarySearchFunc(queue, in, func(a, b *input) int {
				order := cmp.Or(a.head.Line.Time.Compare(b.head.Line.Time), cmp.Compare(a.node, b.node))
				if q.Tail > 0 {
					return order
				}
				return -order
			})
			queue = slices.Insert(queue, at, in)
		}
		return err
	}
	for _, in := range inputs {
		if err := advance(in); err != nil {
			return err
		}
	}
	var seen duplicates
	for sent := 0; len(queue) > 0; {
		in := queue[len(queue)-1]
		queue = queue[:len(queue)-1]
		if q.Source != logsapi.Events || !seen.has(in.head.Line) {
			if err := out.send(in.head); err != nil {
				return err
			}
			if sent++; sent == q.Tail {
				break
			}
		}
		if err := advance(in); err != nil {
			return err
		}
	}
	for _, in := range inputs {
		ended(in.node, in.position, in.reported)
	}
	return out.sendNow(logsapi.Message{End: true})
}

// advance waits for the input's next line, and reports whether there is one. It tells the client
// what is missing.
func (in *input) advance(out *stream) (bool, error) {
	for m := range in.messages {
		switch {
		case m.Line != nil:
			in.head = m
			return true, nil
		case m.Missing != nil:
			m.Missing.Node, in.reported = in.node, true
			if err := out.send(m); err != nil {
				return false, err
			}
		default:
			in.position = m.Position
		}
	}
	if in.err == nil {
		return false, nil
	}
	in.reported = true
	return false, out.send(missing(in.node, in.err))
}

func sendTo[T any](ctx context.Context, c chan<- T, value T) error {
	select {
	case c <- value:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// maxAtOneTime bounds the Events with the same time that are remembered.
const maxAtOneTime = 1 << 16

// duplicates recognizes an Event that was stored twice, in a sequence that is sorted by time.
type duplicates struct {
	time  time.Time
	texts map[[sha256.Size]byte]bool
}

func (d *duplicates) has(l *logsapi.Line) bool {
	if d.texts == nil || len(d.texts) >= maxAtOneTime || !l.Time.Equal(d.time) {
		d.time, d.texts = l.Time, map[[sha256.Size]byte]bool{}
	}
	hash := sha256.Sum256([]byte(l.Text))
	seen := d.texts[hash]
	d.texts[hash] = true
	return seen
}
