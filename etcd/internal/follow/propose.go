package follow

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

const (
	// A batch of proposals, and a part of a revision, ends when it reaches these sizes.
	batchCommands = 1000
	batchBytes    = 1 << 20
	// changeOverhead bounds the encoding of a change without its key and value.
	changeOverhead = 48
)

// errWrite always ends a session, which then no longer knows the replicated state.
var errWrite = errors.New("write the copy")

// queue holds the commands that are not proposed yet.
type queue struct {
	commands [][]byte
	bytes    int
	revision kv.Revision // of the store after them
}

func (q *queue) add(c command.Command) {
	if c.Copy != nil {
		c.Copy.After, q.revision = q.revision, max(q.revision, c.Copy.Revision)
		c.Copy.Revision = q.revision
	}
	encoded := c.Append(nil)
	q.commands, q.bytes = append(q.commands, encoded), q.bytes+len(encoded)
}

func changeOf(k *kv.KeyValue, sub uint32) command.Change {
	return command.Change{Sub: sub, Key: k.Key, Value: k.Value, Create: k.CreateRevision, Version: k.Version, Lease: k.Lease}
}

// addRevision queues the changes of a revision. One small request can delete any number of keys, so
// a large revision goes into the log in parts.
func (s *session) addRevision(ctx context.Context, revision kv.Revision, changes []command.Change) error {
	last := &command.Copy{Revision: revision}
	first, bytes := 0, 0
	for i, c := range changes {
		size := changeOverhead + len(c.Key) + len(c.Value)
		if bytes += size; bytes <= batchBytes || i == first {
			continue
		}
		name := recordPart + strconv.Itoa(len(last.Parts))
		part := command.Command{Copy: &command.Copy{Revision: revision, Changes: changes[first:i]}}
		if err := s.setRecords(ctx, map[string][]byte{name: part.Append(nil)}); err != nil {
			return err
		}
		last.Parts, first, bytes = append(last.Parts, name), i, size
	}
	last.Changes = changes[first:]
	if s.queue.add(command.Command{Copy: last}); len(s.queue.commands) < batchCommands && s.queue.bytes < batchBytes {
		return nil
	}
	return s.flush(ctx)
}

// flush returns nil once the queued commands have taken effect.
func (s *session) flush(ctx context.Context) error {
	q := s.queue
	if len(q.commands) == 0 {
		return nil
	}
	s.queue = queue{revision: q.revision}
	if err := s.Propose(ctx, s.term, q.commands); err != nil {
		return fmt.Errorf("%w: %w", errWrite, err)
	}
	if at := s.Store.Revision(); at < q.revision {
		return fmt.Errorf("%w: the revisions after %d were rejected", errWrite, at)
	}
	return nil
}

func (s *session) commit(ctx context.Context, c command.Copy) error {
	s.queue.add(command.Command{Copy: &c})
	return s.flush(ctx)
}

func (s *session) setRecords(ctx context.Context, records map[string][]byte) error {
	s.queue.add(command.Command{Records: records})
	return s.flush(ctx)
}

func (s *session) save(ctx context.Context) error {
	return s.setRecords(ctx, map[string][]byte{recordState: s.state.encode()})
}
