package changelog

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	archiveEvery = 5 * time.Second
	trimEvery    = 5 * time.Minute
	roundTimeout = time.Minute
)

// Config is what a Log needs.
type Config struct {
	KV        storage.KV
	Retention time.Duration // negative: Run deletes the log
	MaxBytes  int64
	Logger    *slog.Logger
	Metrics   prometheus.Registerer
	// Replaced, if set, returns from memory the value that a key had before its change at a revision,
	// or nil. Reading it from the store instead adds 2 % to the benchmark "API steady patch of pods".
	Replaced func(key []byte, revision kv.Revision) []byte
}

// Log maintains the change log. It is safe for concurrent use.
type Log struct {
	Config
	codec    segmentCodec
	metrics  metrics
	editing  *semaphore.Weighted // keeps this master's edits from conflicting with one another
	archived atomic.Int64        // the cost of the segments that this master has added since Trim
	resume   []byte              // where Archive starts in the journal; guarded by editing
}

// New returns a Log.
func New(c Config) *Log {
	return &Log{Config: c, codec: newSegmentCodec(), metrics: newMetrics(c.Metrics), editing: semaphore.NewWeighted(1), resume: []byte(journalPrefix + "/")}
}

// Off reports whether nothing is to be recorded.
func (l *Log) Off() bool { return l.Retention < 0 }

// Run archives and trims until ctx ends.
func (l *Log) Run(ctx context.Context) {
	warnings := loglimit.New(l.Logger)
	run := func(name string, task func(context.Context) error) {
		round, cancel := context.WithTimeout(ctx, roundTimeout)
		defer cancel()
		if err := task(round); err != nil && ctx.Err() == nil {
			l.metrics.failures.Inc()
			warnings.Warn(name, "history: task failed, retrying", "task", name, "err", err)
		}
	}
	trimmed := time.Now() // A host that has just started may not have the right time yet.
	for more := true; more; more = wait.For(ctx, archiveEvery) {
		run("archive", l.Archive)
		if !l.Off() && (time.Since(trimmed) > trimEvery || l.archived.Load() > l.MaxBytes/slack) {
			trimmed = time.Now()
			run("trim", l.Trim)
		}
	}
}

// Archive moves the journal into segments. A compaction of the store, or the loss of an encryption
// key, takes the images of the changes that are still in the journal.
func (l *Log) Archive(ctx context.Context) error {
	return l.edit(ctx, func(e *edit) error {
		if l.Off() {
			return e.deleteLog(ctx)
		}
		out := segmentWriter{edit: e}
		defer func() { l.archived.Add(out.cost) }()
		var last []byte
		move := func(pair kv.KeyValue) error {
			last = pair.Key
			entry, err := parseRecord(pair)
			if err != nil {
				entry = Entry{Stream: entry.Stream, Verb: Gap, Revision: entry.Revision, Time: time.Now()}
			}
			image, err := e.Before(ctx, entry)
			if err != nil || bytes.HasPrefix(image, []byte(codec.Encrypted)) { // Its key may come back.
				return err
			}
			return out.replace(ctx, pair.Key, item{entry, image})
		}
		all := kv.Prefix([]byte(journalPrefix))
		for _, span := range []kv.Span{{Key: l.resume, End: all.End}, {Key: all.Key, End: l.resume}} {
			if err := e.each(ctx, kv.RangeRequest{Span: span}, move); err != nil {
				if last != nil { // A stream that is too long or cannot be written must not hold up the others.
					l.resume = kv.Prefix(last[:bytes.LastIndexByte(last, '/')+1]).End
				}
				return err
			}
		}
		return out.flush(ctx)
	})
}

// Purge deletes the images of the entries that match, and returns their number.
func (l *Log) Purge(ctx context.Context, f *Filter) (purged int, err error) {
	if err := l.Archive(ctx); err != nil {
		return 0, err
	}
	seen := map[kv.Revision]bool{} // An edit may be repeated.
	err = l.edit(ctx, func(e *edit) error {
		segments, err := e.segments(ctx, f)
		if err != nil {
			return err
		}
		for _, s := range segments {
			items, err := e.items(ctx, s)
			if errors.Is(err, errDamaged) {
				return errors.New("a part of this history cannot be decrypted: add its key to the encryption configuration, or let it expire")
			} else if err != nil {
				return err
			}
			due := func(i item) bool { return i.image != nil && f.matches(&i.Entry) }
			if !slices.ContainsFunc(items, due) {
				continue
			}
			for i := range items {
				if due(items[i]) {
					items[i].image, seen[items[i].Revision] = nil, true
				}
			}
			if err := e.replace(ctx, [][]byte{s.key}, e.encode(items)); err != nil {
				return err
			}
		}
		return nil
	})
	return len(seen), err
}
