// Package replica coordinates the add-on's pods.
//
// Every replica scrapes all targets and evaluates all rules. Two things are left to coordinate:
//
//   - A replica copies from its peers the time that they cover and it does not. So a replica that
//     was down, cut off or replaced by an empty one again has the whole history.
//   - Only the leader sends notifications and remote writes. It is the replica that started first
//     among those that respond.
//
// The replicas ask one another and hold no Lease, because alerts must go out when the store has lost
// its quorum. Replicas that cannot reach one another therefore both lead.
//
// # Example: filling a gap
//
// Replica b has no heartbeats from 11:50 to 12:10 UTC, and a has. At 12:11, b reaches a again.
//
//  1. b subtracts its coverage from that of a, and widens the gap by 15 seconds on each side for
//     the scrapes that were under way: 11:49:45 to 12:10:15.
//  2. It cuts the gap at 12:00, where the range of a TSDB block ends, and imports the newer piece
//     first. Samples that it has already do no harm, since both replicas use the same timestamps.
//  3. The heartbeats of a piece are stored last. If b crashes during the older piece, its coverage
//     still lacks 11:50 to 12:00, and it copies that again after the restart.
package replica

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/addons/internal/extension"
	"github.com/xebec-io/xebec/addons/metrics/internal/history"
	"github.com/xebec-io/xebec/internal/wait"
)

// PathPrefix is where a replica serves its peers.
const PathPrefix = "/replica/"

const (
	statusTimeout = 3 * time.Second
	// missesAllowed is how many polls a peer may miss before it counts as gone.
	missesAllowed = 2
)

// Config describes a replica.
type Config struct {
	Name      string
	DB        *history.DB
	Peers     func() []string // the base URLs of the other replicas
	Transport http.RoundTripper
	// Positions returns how far each remote write has got.
	Positions    func() map[string]int64
	PollInterval time.Duration
	Logger       *slog.Logger
}

// Replica is this process among its peers.
type Replica struct {
	Config
	started  int64
	view     atomic.Pointer[view] // nil before the first poll
	complete atomic.Bool
	copied   history.Spans // only copyGaps uses it
}

type status struct {
	Name      string
	Started   int64 // in nanoseconds since the Unix epoch
	Positions map[string]int64
}

type peer struct {
	status
	misses int
}

// view has the peers that respond, by URL.
type view map[string]peer

// New returns a replica that neither leads nor is complete.
func New(c Config) *Replica { return &Replica{Config: c, started: time.Now().UnixNano()} }

// Run polls the peers and copies from them until ctx ends.
func (r *Replica) Run(ctx context.Context) error {
	// A new pod's first connections may fail, and it must not take itself for the only replica.
	first := r.survey(ctx)
	for misses := 0; misses < missesAllowed && len(first) < len(r.Peers()) && wait.For(ctx, time.Second); misses++ {
		first = r.survey(ctx)
	}
	r.view.Store(&first)
	var polling sync.WaitGroup
	defer polling.Wait()
	polling.Go(func() {
		for wait.For(ctx, r.PollInterval) {
			r.poll(ctx)
		}
	})
	for {
		r.copyGaps(ctx)
		r.complete.Store(true)
		if !wait.For(ctx, pollsPerCopy*r.PollInterval) {
			return nil
		}
	}
}

// Complete reports whether the replica has tried once to copy what it lacked at its start.
func (r *Replica) Complete() bool { return r.complete.Load() }

// Leads reports whether this replica is the one that sends.
func (r *Replica) Leads() bool {
	v := r.view.Load()
	if v == nil {
		return false
	}
	for _, p := range *v {
		if cmp.Or(cmp.Compare(p.Started, r.started), cmp.Compare(p.Name, r.Name)) < 0 {
			return false
		}
	}
	return true
}

// PeerPosition returns how far the peers have got with a remote write, or zero.
func (r *Replica) PeerPosition(key string) (position int64) {
	if v := r.view.Load(); v != nil {
		for _, p := range *v {
			position = max(position, p.Positions[key])
		}
	}
	return position
}

func (r *Replica) poll(ctx context.Context) { r.view.Store(new(r.survey(ctx))) }

// survey asks all peers for their status.
func (r *Replica) survey(ctx context.Context) view {
	var old view
	if v := r.view.Load(); v != nil {
		old = *v
	}
	var mu sync.Mutex
	var polls sync.WaitGroup
	next := view{}
	for _, url := range r.Peers() {
		polls.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, statusTimeout)
			defer cancel()
			var p peer
			if err := r.getJSON(ctx, url, "status", &p.status); err != nil {
				var known bool
				if p, known = old[url]; !known || p.misses >= missesAllowed {
					return
				}
				p.misses++
			}
			mu.Lock()
			defer mu.Unlock()
			next[url] = p
		})
	}
	polls.Wait()
	return next
}

// Handler serves the peers. The caller must admit nobody else.
func (r *Replica) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+PathPrefix+"status", func(w http.ResponseWriter, _ *http.Request) {
		extension.WriteJSON(w, http.StatusOK, status{Name: r.Name, Started: r.started, Positions: r.Positions()})
	})
	mux.HandleFunc("GET "+PathPrefix+"coverage", func(w http.ResponseWriter, request *http.Request) {
		c, err := r.DB.Coverage(request.Context())
		if err != nil {
			extension.WriteError(w, err)
			return
		}
		extension.WriteJSON(w, http.StatusOK, c)
	})
	mux.HandleFunc("GET "+PathPrefix+"samples/{start}/{end}", func(w http.ResponseWriter, request *http.Request) {
		start, err := strconv.ParseInt(request.PathValue("start"), 10, 64)
		end, endErr := strconv.ParseInt(request.PathValue("end"), 10, 64)
		if err = cmp.Or(err, endErr); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		// An open querier blocks compaction, so a peer that has died must not hold it for long.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(copyTimeout))
		if err := r.DB.Export(request.Context(), history.Span{Start: start, End: end}, w); err != nil {
			r.Logger.Warn("sending history to a replica failed", "err", err) // the peer misses the end mark
		}
	})
	return mux
}

func (r *Replica) getJSON(ctx context.Context, url, path string, to any) error {
	return r.get(ctx, url, path, func(body io.Reader) error { return json.NewDecoder(body).Decode(to) })
}

func (r *Replica) get(ctx context.Context, url, path string, read func(io.Reader) error) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+PathPrefix+path, nil)
	if err != nil {
		return err
	}
	response, err := r.Transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("get %s: %s", path, response.Status)
	}
	return read(response.Body)
}
