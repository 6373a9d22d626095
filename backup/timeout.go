package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// stallTimeout bounds a List or Remove, and the time for which a transfer may make no progress.
	// An upload to S3 shows progress only once per part of 16 MiB.
	stallTimeout = 2 * time.Minute
	// transferTimeout bounds a whole upload or download.
	transferTimeout = 24 * time.Hour
	// maxCalls bounds the calls in progress, including abandoned ones that have not returned.
	maxCalls = 64
	// slotTimeout bounds the wait for one of those to return. A closed download returns in the
	// background, so a quick reader can reach maxCalls on a healthy target.
	slotTimeout = 30 * time.Second
)

var (
	errStalled  = fmt.Errorf("the backup target did not respond in time: %w", context.DeadlineExceeded)
	errTooMany  = fmt.Errorf("%d earlier calls have not returned: %w", maxCalls, errStalled)
	errFinished = errors.New("the call has ended")
)

// timeoutTarget wraps a Target so that every call returns when it stalls or its context ends. A
// system call on a hung NFS mount cannot be interrupted, so each call runs on a goroutine of its
// own, which is abandoned if necessary. An abandoned call may still take effect.
type timeoutTarget struct {
	target Target
	calls  chan struct{} // semaphore
}

func withTimeouts(t Target) *timeoutTarget {
	return &timeoutTarget{target: t, calls: make(chan struct{}, maxCalls)}
}

// drain waits until the calls in progress have returned, or the timeout has passed.
func (t *timeoutTarget) drain(timeout time.Duration) {
	_ = wait.Until(context.Background(), timeout, func(context.Context) error { // the rest stay abandoned
		if len(t.calls) > 0 {
			return errStalled
		}
		return nil
	})
}

// call is one operation with its watchdog, which cancels ctx unless it is reset in time.
type call struct {
	ctx      context.Context
	watchdog *time.Timer
	end      func()
}

func newCall(ctx context.Context, timeout time.Duration) *call {
	ctx, release := context.WithTimeoutCause(ctx, timeout, errStalled)
	ctx, cancel := context.WithCancelCause(ctx)
	watchdog := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	return &call{ctx: ctx, watchdog: watchdog, end: func() {
		watchdog.Stop()
		cancel(errFinished)
		release()
	}}
}

// start runs f on a new goroutine and passes its result to done, which must not block.
func (t *timeoutTarget) start(c *call, f func() error, done func(error)) {
	if c.ctx.Err() != nil {
		done(context.Cause(c.ctx))
		return
	}
	select {
	case t.calls <- struct{}{}:
	case <-c.ctx.Done():
		done(context.Cause(c.ctx))
		return
	case <-time.After(slotTimeout):
		done(errTooMany)
		return
	}
	go func() {
		err := component.Catch(f)
		<-t.calls
		done(err)
	}()
}

// run calls f and waits for its result or the end of the call.
func (t *timeoutTarget) run(c *call, f func() error) error {
	defer c.end()
	result := make(chan error, 1)
	t.start(c, f, func(err error) { result <- err })
	return c.wait(result)
}

func (c *call) wait(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-c.ctx.Done():
		return context.Cause(c.ctx)
	}
}

func (t *timeoutTarget) put(ctx context.Context, name string, content io.Reader, size int64) error {
	c := newCall(ctx, transferTimeout)
	return t.run(c, func() error { return t.target.Put(c.ctx, name, upload{c, content}, size) })
}

// upload resets the watchdog whenever the target takes more content.
type upload struct {
	*call
	content io.Reader
}

func (u upload) Read(p []byte) (int, error) {
	if u.ctx.Err() != nil {
		return 0, context.Cause(u.ctx)
	}
	u.watchdog.Reset(stallTimeout)
	return u.content.Read(p)
}

// Each read of a download wakes another goroutine, so reads are large.
const downloadBufferBytes = 512 << 10

var downloadBuffers = sync.Pool{New: func() any { return new([downloadBufferBytes]byte) }}

func (t *timeoutTarget) open(ctx context.Context, name string) (io.ReadCloser, error) {
	c := newCall(ctx, transferTimeout)
	in, out := io.Pipe()
	context.AfterFunc(c.ctx, func() { out.CloseWithError(context.Cause(c.ctx)) })
	opened := make(chan error, 2) // nil once the object is open, then the final result
	t.start(c, func() error {
		object, err := t.target.Open(c.ctx, name)
		if err != nil {
			return err
		}
		defer object.Close()
		opened <- nil
		buffer := downloadBuffers.Get().(*[downloadBufferBytes]byte)
		defer downloadBuffers.Put(buffer)
		_, err = io.CopyBuffer(out, struct{ io.Reader }{object}, buffer[:]) // A file's WriteTo would ignore the buffer.
		return err
	}, func(err error) {
		opened <- err
		out.CloseWithError(err)
	})
	if err := c.wait(opened); err != nil {
		c.end()
		return nil, err
	}
	c.watchdog.Stop()
	return download{c, in}, nil
}

// download runs the watchdog only while the caller waits for data.
type download struct {
	*call
	content io.Reader
}

func (d download) Read(p []byte) (int, error) {
	d.watchdog.Reset(stallTimeout)
	defer d.watchdog.Stop()
	return d.content.Read(p)
}

func (d download) Close() error {
	d.end()
	return nil
}

// list returns at least the objects under dir, or all objects if dir is empty.
func (t *timeoutTarget) list(ctx context.Context, dir string) ([]Object, error) {
	c := newCall(ctx, stallTimeout)
	var objects []Object
	err := t.run(c, func() (err error) {
		if lister, ok := t.target.(dirLister); ok && dir != "" {
			objects, err = lister.ListDir(c.ctx, dir)
		} else {
			objects, err = t.target.List(c.ctx)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("list backups: %w", err) // an abandoned call may still write objects
	}
	return objects, nil
}

func (t *timeoutTarget) remove(ctx context.Context, name string) error {
	c := newCall(ctx, stallTimeout)
	if err := t.run(c, func() error { return t.target.Remove(c.ctx, name) }); err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return nil
}

// interrupted reports whether err means that a call was cut off. Such an error says nothing about
// the object, and trying other objects would only fail in the same way.
func interrupted(ctx context.Context, err error) bool {
	return err != nil && (ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded))
}
