package search

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/logs/internal/filter"
	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

const (
	nodePath            = "/node"
	maxNodeRequestBytes = 4 << 20
	// maxWork is the time that a node spends on a search, not counting waits for the client.
	maxWork = 20 * time.Second
	// maxSearchTime includes those waits. An open search keeps deleted lines on disk.
	maxSearchTime = time.Hour
	heartbeat     = 5 * time.Second
	// A follower reads so many of the node's earlier lines, to know those around its first matches.
	replayedLines = 100_000
)

// nodeRequest is what a master asks of a pod.
//
// The response to a search is the store's position, the lines up to there, and End. The response to
// Follow is the lines after a position, each with its own, and ends only if the node gives up.
// Either may contain a Missing, whose node the receiver fills in.
type nodeRequest struct {
	Source logsapi.Source `json:"source"`
	Query  string         `json:"query"` // as URL parameters, which can carry any bytes
	Scope  filter.Scope   `json:"scope"`
	Follow bool           `json:"follow"`
	After  uint64         `json:"after"`
}

var errEnough = errors.New("the tail is complete")

// serveNode answers from this node's store.
func (s *server) serveNode(w http.ResponseWriter, r *http.Request) error {
	if !extension.UserFrom(r.Context()).Peer {
		return apierrors.NewForbidden(schema.GroupResource{}, "", errors.New("this path is for the masters"))
	}
	var request nodeRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxNodeRequestBytes)).Decode(&request); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	values, err1 := url.ParseQuery(request.Query)
	q, err2 := logsapi.ParseQuery(request.Source, values)
	selection, err3 := filter.Compile(q, request.Scope)
	if err := errors.Join(err1, err2, err3); err != nil {
		return apierrors.NewBadRequest(err.Error())
	}
	selection.MaxWork = maxWork
	release, err := s.nodes.acquire("")
	if err != nil {
		return err
	}
	defer release()

	out := newStream(w)
	if request.Follow {
		err = s.followStore(r.Context(), out, selection, q, request.After)
	} else {
		err = s.searchStore(r.Context(), out, selection, q)
	}
	// These fail only if the master has gone.
	if err != nil {
		_ = out.send(missing("", err))
	}
	_ = out.sendNow(logsapi.Message{End: true})
	return nil
}

func (s *server) searchStore(ctx context.Context, out *stream, selection store.Selection, q logsapi.Query) error {
	ctx, cancel := context.WithTimeout(ctx, maxSearchTime)
	defer cancel()
	end := s.Store.End()
	if err := s.Store.CheckDisk(); err != nil {
		_ = out.send(missing("", err)) // The next send reports an error.
	}
	if err := out.sendNow(logsapi.Message{Position: end}); err != nil {
		return err
	}
	if q.Tail > 0 { // The newest line comes first.
		q.Before, q.After = q.After, q.Before
	}
	sent := 0
	err := s.Store.Search(ctx, selection, end, q.Tail > 0, filter.Around(q.Before, q.After, func(l store.Line) error {
		if err := out.send(logsapi.LineMessage(l.API())); err != nil {
			return err
		}
		if sent++; sent == q.Tail {
			return errEnough
		}
		return nil
	}))
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

func (s *server) followStore(ctx context.Context, out *stream, selection store.Selection, q logsapi.Query, after uint64) error {
	replaying := true
	send := filter.Around(q.Before, q.After, func(l store.Line) error {
		if replaying {
			return nil
		}
		m := logsapi.LineMessage(l.API())
		m.Position = l.Position
		return out.send(m)
	})
	if selection.Context && after > replayedLines {
		if err := s.Store.Scan(ctx, selection, after-replayedLines, after, send); err != nil && ctx.Err() == nil {
			return err
		}
	}
	replaying = false
	for wasFull := false; ctx.Err() == nil; {
		err := s.Store.CheckDisk()
		if err != nil && !wasFull {
			_ = out.send(missing("", err)) // The next send reports an error.
		}
		wasFull = err != nil
		if err := out.sendNow(logsapi.Message{Position: after}); err != nil {
			return err
		}
		idle, cancel := context.WithTimeout(ctx, heartbeat)
		s.Store.Await(idle, after)
		cancel()
		end := s.Store.End()
		if err := s.Store.Scan(ctx, selection, after, end, send); err != nil && ctx.Err() == nil {
			return err
		}
		after = end
	}
	// Without End, the master reconnects when this pod has restarted.
	panic(http.ErrAbortHandler)
}
