package server

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/xebec-io/xebec/addons/dashboard/internal/cluster"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// A browser gets at most maxBatch entries per batchEvery. A faster log is slowed down, not thinned.
const (
	maxBatch   = 1000
	batchEvery = 200 * time.Millisecond
	maxLine    = 8 << 10 // bytes; the rest of a line is cut off
)

// entry is a line, a node whose lines are missing, or the end of the stored lines.
type entry struct {
	Line     *logsapi.Line    `json:"line,omitempty"`
	Missing  *logsapi.Missing `json:"missing,omitempty"`
	CaughtUp bool             `json:"caughtUp,omitempty"`
}

func (r request) container() cluster.Container {
	return cluster.Container{Namespace: r.namespace(), Pod: r.param("pod"), Name: r.param("container")}
}

// streamLog follows one container through its kubelet, which needs no add-on.
func streamLog(ctx context.Context, u *user, r request, browser *socket) error {
	return sendBatches(ctx, browser, func(ctx context.Context, emit func(entry) error) error {
		log, err := u.Log(ctx, r.container(), r.param("previous") == "true")
		if err != nil {
			return err
		}
		defer log.Close()
		err = emit(entry{CaughtUp: true})
		for lines := bufio.NewReaderSize(log, 2*maxLine); err == nil; {
			var text []byte
			var more bool
			if text, more, err = lines.ReadLine(); err != nil {
				break
			}
			line := &logsapi.Line{Text: string(text)}
			if stamp, rest, ok := strings.Cut(line.Text, " "); ok && line.Time.UnmarshalText([]byte(stamp)) == nil {
				line.Text = rest
			}
			err = emit(entry{Line: line})
			for more && err == nil {
				_, more, err = lines.ReadLine()
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
}

// streamLogSearch takes the parameters of a logsapi.Query, and its source.
func streamLogSearch(ctx context.Context, u *user, r request, browser *socket) error {
	values := r.URL.Query()
	values.Del("source")
	query, err := logsapi.ParseQuery(logsapi.Source(r.param("source")), values)
	if err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	return sendBatches(ctx, browser, func(ctx context.Context, emit func(entry) error) error {
		return u.SearchLogs(ctx, query, logsapi.Handler{
			Line:     func(l logsapi.Line) error { return emit(entry{Line: &l}) },
			Missing:  func(m logsapi.Missing) error { return emit(entry{Missing: &m}) },
			CaughtUp: func() error { return emit(entry{CaughtUp: true}) },
		})
	})
}

// sendBatches sends all that produce emits, and then returns its error.
func sendBatches(ctx context.Context, browser *socket, produce func(context.Context, func(entry) error) error) error {
	entries := make(chan entry, maxBatch)
	group, sending := errgroup.WithContext(ctx)
	group.Go(func() error {
		for first := range entries {
			batch := []entry{first}
			for range min(len(entries), maxBatch-1) {
				batch = append(batch, <-entries)
			}
			if err := browser.send(frame{Data: batch}); err != nil {
				return err
			}
			wait.For(ctx, batchEvery)
		}
		return nil
	})
	err := produce(sending, func(e entry) error {
		if e.Line != nil && len(e.Line.Text) > maxLine {
			e.Line.Text = e.Line.Text[:maxLine] + "…"
		}
		select {
		case entries <- e:
			return nil
		case <-sending.Done():
			return sending.Err()
		}
	})
	close(entries)
	return errors.Join(group.Wait(), err)
}
