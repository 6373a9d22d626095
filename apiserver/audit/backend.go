package audit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
	"gopkg.in/natefinch/lumberjack.v2"
	auditv1 "k8s.io/apiserver/pkg/apis/audit/v1"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/apiserver/codec"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/wait"
)

// The modes of an audit backend.
const (
	Batch          = "batch"           // events are buffered
	Blocking       = "blocking"        // a request waits for delivery, and continues if it fails
	BlockingStrict = "blocking-strict" // a request is rejected if its first event is not delivered
)

// Delivery holds the mode and the batching settings of an audit backend.
type Delivery struct {
	Mode string
	// In batch mode: the maximum number of buffered events, the maximum number in a batch, and how
	// long an event waits for its batch to fill.
	BufferSize, MaxSize int
	MaxWait             time.Duration
	// In batch mode: the rate limit for batches. A QPS of 0 means no limit.
	QPS   float32
	Burst int

	// An event above MaxEventSize (0: 16 MiB) is sent without its objects. A batch above
	// MaxBatchSize is split.
	MaxEventSize, MaxBatchSize int
}

// Log configures the log backend, a file with one event per line.
type Log struct {
	Path       string // "-": the standard output
	MaxAge     int    // days to keep rotated files; 0: forever
	MaxBackups int    // number of rotated files to keep; 0: all
	MaxSize    int    // megabytes at which the file is rotated; 0: never
	Compress   bool   // compress rotated files
	Delivery
}

// Webhook configures the webhook backend, which posts EventLists to a server.
type Webhook struct {
	ConfigFile     string // a kubeconfig for the server
	InitialBackoff time.Duration
	Delivery
}

// Limits that apply regardless of the configuration.
const (
	maxEvent   = 16 << 20
	maxQueued  = 64 << 20 // buffered bytes
	maxSending = 8        // concurrent batches
	maxTries   = 5
)

// backend is a destination for audit events.
type backend struct {
	Delivery
	auditor  *Auditor
	name     string
	maxEvent int
	send     func(context.Context, [][]byte) error
	close    func() error

	queue   chan []byte // nil unless the mode is batch
	waiting atomic.Int64
	ended   atomic.Bool
}

func (a *Auditor) newBackend(name string, d Delivery, send func(context.Context, [][]byte) error, close func() error) (*backend, error) {
	o := &backend{Delivery: d, auditor: a, name: name, maxEvent: maxEvent, send: send, close: close}
	if d.MaxEventSize > 0 {
		o.maxEvent = min(maxEvent, d.MaxEventSize)
	}
	switch d.Mode {
	case Blocking, BlockingStrict:
	case Batch:
		if d.BufferSize <= 0 || d.MaxSize <= 0 {
			return nil, errors.New("the buffer size and the batch size must be positive")
		}
		o.queue = make(chan []byte, d.BufferSize)
	default:
		return nil, fmt.Errorf("unknown mode %q: use %s, %s or %s", d.Mode, Batch, Blocking, BlockingStrict)
	}
	return o, nil
}

// process sends an event, or buffers it in batch mode.
func (o *backend) process(event []byte) error {
	if o.queue == nil {
		return o.send(context.Background(), [][]byte{event})
	}
	if o.ended.Load() {
		return errStopped
	}
	size := int64(len(event))
	if o.waiting.Add(size) <= maxQueued {
		select {
		case o.queue <- event:
			return nil
		default:
		}
	}
	o.waiting.Add(-size)
	return errors.New("the audit buffer is full")
}

func (o *backend) lost(events int, err error) {
	o.auditor.metrics.errors.WithLabelValues(o.name).Add(float64(events))
	o.auditor.logger.Error("audit backend dropped events", "backend", o.name, "events", events, "err", err)
}

// run delivers buffered events until ctx ends, and then flushes the rest for up to drainTimeout.
func (o *backend) run(ctx context.Context) error {
	if o.queue == nil {
		<-ctx.Done()
		return o.close()
	}
	limiter := rate.NewLimiter(rate.Inf, 0)
	if o.QPS > 0 {
		limiter = rate.NewLimiter(rate.Limit(o.QPS), max(o.Burst, 1))
	}
	last, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(drainTimeout, cancel) })
	defer stop()

	var sending errgroup.Group
	sending.SetLimit(maxSending)
	for {
		batch := o.collect(ctx)
		if len(batch) == 0 && ctx.Err() != nil {
			break
		}
		if len(batch) == 0 {
			continue
		}
		if err := limiter.Wait(last); err != nil {
			o.lost(len(batch), err)
			continue
		}
		sending.Go(func() error {
			if err := o.send(last, batch); err != nil {
				o.lost(len(batch), err)
			}
			return nil
		})
	}
	o.ended.Store(true)
	return errors.Join(sending.Wait(), o.close())
}

// collect takes the next batch from the buffer. After ctx has ended it does not wait for more
// events.
func (o *backend) collect(ctx context.Context) (batch [][]byte) {
	var full <-chan time.Time
	size := 0
	for len(batch) < o.MaxSize && (o.MaxBatchSize == 0 || size < o.MaxBatchSize) {
		var event []byte
		select {
		case event = <-o.queue:
		default:
			if ctx.Err() != nil {
				return batch
			}
			select {
			case event = <-o.queue:
			case <-full:
				return batch
			case <-ctx.Done():
				continue
			}
		}
		if batch == nil && o.MaxSize > 1 {
			timer := time.NewTimer(o.MaxWait)
			defer timer.Stop()
			full = timer.C
		}
		o.waiting.Add(-int64(len(event)))
		size += len(event)
		batch = append(batch, event)
	}
	return batch
}

func (a *Auditor) openLog(c Log) (*backend, error) {
	begin := codec.JSONHead(auditv1.SchemeGroupVersion.String(), "Event")
	var to io.Writer = os.Stdout
	end := func() error { return nil }
	if c.Path != "-" {
		if err := os.MkdirAll(filepath.Dir(c.Path), 0o700); err != nil {
			return nil, err
		}
		// Fail at startup, not on the first request.
		file, err := os.OpenFile(c.Path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		to, end = file, file.Close
		if c.MaxSize > 0 {
			if err := file.Close(); err != nil {
				return nil, err
			}
			rotated := &lumberjack.Logger{Filename: c.Path, MaxSize: c.MaxSize, MaxAge: c.MaxAge, MaxBackups: c.MaxBackups, Compress: c.Compress}
			to, end = reopening{rotated}, rotated.Close
			// lumberjack rejects a line that is longer than a file.
			c.MaxEventSize = min(cmp.Or(c.MaxEventSize, maxEvent), c.MaxSize<<20-len(begin))
		}
	}
	return a.newBackend("log", c.Delivery, func(_ context.Context, events [][]byte) error {
		for _, e := range events {
			line := append(append(append(make([]byte, 0, len(begin)+len(e)), begin...), e[1:]...), '\n')
			// Use a single write, because there are concurrent writers.
			if _, err := to.Write(line); err != nil {
				return err
			}
		}
		return nil
	}, end)
}

// reopening is a log file that starts anew when someone has deleted it or moved it away.
type reopening struct{ *lumberjack.Logger }

func (r reopening) Write(line []byte) (int, error) {
	if info, err := os.Stat(r.Filename); err != nil || info.Size() == 0 {
		_ = r.Close() // The write opens the file, and reports what is wrong with it.
	}
	return r.Logger.Write(line)
}

func (a *Auditor) openWebhook(c Webhook) (*backend, error) {
	config, ignored, err := configfile.Kubeconfig(c.ConfigFile)
	if err != nil {
		return nil, err
	}
	for _, err := range ignored {
		a.logger.Warn("audit webhook configuration is partly ignored", "file", c.ConfigFile, "err", err)
	}
	config.Timeout = 30 * time.Second
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, err
	}
	send := func(ctx context.Context, events [][]byte) error {
		body := codec.JSONHead(auditv1.SchemeGroupVersion.String(), "EventList")
		body = append(body, `"metadata":{},"items":[`...)
		body = append(append(body, bytes.Join(events, []byte(","))...), "]}"...)
		pause := c.InitialBackoff
		for try := 1; ; try++ {
			err := post(ctx, client, config.Host, body)
			if err == nil {
				return nil
			}
			if try == maxTries || !wait.For(ctx, pause+time.Duration(rand.Int64N(int64(pause/5)+1))) {
				return err
			}
			pause += pause / 2
		}
	}
	return a.newBackend("webhook", c.Delivery, send, func() error { client.CloseIdleConnections(); return nil })
}

func post(ctx context.Context, client *http.Client, url string, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, io.LimitReader(resp.Body, 1<<20)); err != nil {
		return err
	}
	if resp.StatusCode >= 300 {
		return fmt.Errorf("%s responded with %s", url, resp.Status)
	}
	return nil
}
