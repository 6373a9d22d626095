package sim

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/sim/model"
	"github.com/xebec-io/xebec/store"
	"github.com/xebec-io/xebec/store/command"
)

// checker verifies every response of the cluster. It records each raft entry when the first member
// applies it, and applies it to a model that shares no code with the store. It therefore knows the
// correct response to every request, and checks these invariants:
//
//   - All members apply the same entries, even after all have lost power, with the model's results.
//   - A request takes effect at most once, and never after its client was told that it did not.
//   - The log is a total order of all requests that agrees with what clients saw and when (strict
//     serializability). The order is known, so no search is needed.
//   - A read sees everything that any client may have seen before the read began.
//   - A lease lasts at least as long as its client was told.
type checker struct {
	w     *World
	model *model.Model
	users *auth.State
	// since lists the successive auth states, each with the number of proposals before it.
	since   []usersSince
	entries []logEntry // by index; a new cluster starts at index 1
	count   int        // of all proposals so far

	requests map[int]*outcome // by their numbers
	leases   map[kv.LeaseID]*leaseState
}

// logEntry is an entry of the log with the model's results.
type logEntry struct {
	proposals [][]byte
	results   []model.Result
}

type usersSince struct {
	count int
	state *auth.State
}

// outcome is what became of a client's request.
type outcome struct {
	at         int // its position among all proposals, from 1; 0: not in the log
	response   model.Result
	notApplied bool // the client was told that it did not and will not take effect
}

// leaseState is what clients were told about a lease.
type leaseState struct {
	until   time.Duration // the lease must not end before this
	revoked bool          // a client asked to revoke it
	ended   time.Duration // 0: it has not ended
}

func newChecker(w *World) *checker {
	users, err := auth.Load(func(func(string, []byte) bool) {})
	if err != nil {
		w.fail("users of a new cluster: %w", err)
	}
	return &checker{
		w: w, model: model.New(), users: users, since: []usersSince{{0, users}}, entries: make([]logEntry, 2),
		requests: map[int]*outcome{}, leases: map[kv.LeaseID]*leaseState{},
	}
}

// applied records an entry, or compares it with the record, and checks the member's results.
func (c *checker) applied(m *member, index uint64, proposals [][]byte, results []any) {
	switch next := uint64(len(c.entries)); {
	case index > next:
		c.w.fail("%v applied entry %d, nobody has applied %d", m, index, next)
		return
	case index == next:
		p := logEntry{}
		for i, proposal := range proposals {
			p.proposals = append(p.proposals, bytes.Clone(proposal))
			if c.w.source.following { // The model is the source's, and ahead.
				p.results = append(p.results, model.Result(*results[i].(*store.Result)))
			} else {
				p.results = append(p.results, c.applyToModel(proposal))
			}
		}
		c.entries = append(c.entries, p)
		if c.w.source.following {
			c.w.checkCopy(m.run.machine.data)
		}
	}
	p := &c.entries[index]
	if len(proposals) != len(p.proposals) {
		c.w.fail("%v has %d proposals in entry %d, another one has %d", m, len(proposals), index, len(p.proposals))
		return
	}
	for i := range proposals {
		if !bytes.Equal(proposals[i], p.proposals[i]) {
			c.w.fail("proposal %d of entry %d is %q at %v, %q at another one", i, index, proposals[i], m, p.proposals[i])
		}
		got := model.Result(*results[i].(*store.Result))
		if diff := difference(p.results[i], got); diff != "" {
			c.w.fail("%v applies proposal %d of entry %d, %q, with another result than the model (-):\n%s", m, i, index, proposals[i], diff)
		}
	}
}

// applyToModel applies a proposal to the model, if its caller is authorized.
func (c *checker) applyToModel(proposal []byte) model.Result {
	c.count++
	p, err := auth.Decode(proposal)
	if err != nil {
		c.w.fail("%q: %w", proposal, err)
		return model.Result{}
	}
	if p.Change != nil {
		return c.changeUsers(&p)
	}
	cmd, err := command.Decode(p.Command)
	if err != nil {
		c.w.fail("%q: %w", proposal, err)
		return model.Result{}
	}
	what := &auth.Operation{Call: auth.Administer}
	if cmd.Txn != nil {
		what = &auth.Operation{Call: auth.Txn, Txn: cmd.Txn}
	}
	response := model.Result{Err: c.users.Permit(p.Caller, what, noLeases)}
	if response.Err == nil {
		if cmd.LeaseRevoke != nil {
			c.leaseEnds(*cmd.LeaseRevoke)
		}
		response = c.model.Apply(&cmd)
	}
	if number, ok := numberOf(cmd.Txn); ok {
		f := c.outcomeOf(number)
		if f.at != 0 {
			c.w.fail("request %d takes effect twice", number)
		}
		if f.notApplied {
			c.w.fail("request %d takes effect after its client was told that it did not", number)
		}
		f.at, f.response = c.count, response
	}
	return response
}

// noLeases lists a lease's keys for authorization. Named users hold no leases.
func noLeases(kv.LeaseID) []string { return nil }

func (c *checker) changeUsers(p *auth.Proposal) model.Result {
	if rejection := c.users.Permit(p.Caller, &auth.Operation{Call: auth.Administer}, noLeases); rejection != nil {
		return model.Result{Err: rejection}
	}
	next, records, rejection := c.users.Change(p.Change)
	if rejection != nil || len(records) == 0 {
		return model.Result{Err: rejection}
	}
	c.users = next
	c.since = append(c.since, usersSince{c.count, next})
	return model.Result{Revision: c.model.Revision()}
}

func (c *checker) outcomeOf(number int) *outcome {
	f := c.requests[number]
	if f == nil {
		f = &outcome{}
		c.requests[number] = f
	}
	return f
}

// A transaction is tagged with its number by a condition that always holds: that no key of that
// name exists.
const numberPrefix = "id/"

func tag(t *kv.TxnRequest, number int) {
	t.If = append(t.If, kv.Compare{Span: kv.Span{Key: fmt.Append(nil, numberPrefix, number)}, Target: kv.CompareVersion})
}

func numberOf(t *kv.TxnRequest) (int, bool) {
	if t == nil || len(t.If) == 0 {
		return 0, false
	}
	digits, ok := strings.CutPrefix(string(t.If[len(t.If)-1].Key), numberPrefix)
	number, err := strconv.Atoi(digits)
	return number, ok && err == nil
}

// position is the end of the log at some time.
type position struct {
	count    int
	revision kv.Revision
}

func (c *checker) now() position { return position{c.count, c.model.Revision()} }

// checkTxn checks the response to a transaction that was sent at the position began.
func (c *checker) checkTxn(r *request, began position, response *kv.TxnResponse, err error) {
	f := c.outcomeOf(r.number)
	switch {
	case unknown(err):
		c.w.report.Unknown++
		return
	case notApplied(err):
		f.notApplied = true
		if f.at != 0 {
			c.w.fail("%v: the client is told %v, but it has taken effect", r, err)
		}
		return
	}
	c.w.report.Operations++
	if f.at == 0 {
		c.w.fail("%v: answered %+v, %v, but nobody has applied it", r, response, err)
		return
	}
	if f.at <= began.count {
		c.w.fail("%v took effect before it was sent", r)
	}
	got := model.Result{Revision: f.response.Revision, Txn: response, Err: err}
	if diff := difference(f.response, got); diff != "" {
		c.w.fail("%v: the response differs from what happened (-):\n%s", r, diff)
	}
}

// unknown reports whether an error leaves it open if the request takes effect.
func unknown(err error) bool {
	return errors.Is(err, kv.ErrTimeout) || errors.Is(err, kv.ErrStopped) || errors.Is(err, errGaveUp)
}

// notApplied reports whether an error means that the request never takes effect.
func notApplied(err error) bool {
	return errors.Is(err, kv.ErrNoLeader) || errors.Is(err, kv.ErrTooManyRequests)
}

// read checks the response to a read that was sent at the position began.
func (c *checker) read(r *request, began position, response *kv.RangeResponse, err error) {
	old := r.get.Revision
	switch {
	case unknown(err), notApplied(err), errors.Is(err, auth.ErrOldRevision):
		return
	case errors.Is(err, kv.ErrCompacted):
		if old == 0 || old >= c.model.Floor() {
			c.w.fail("%v: revision %d can be read", r, old)
		}
		return
	case errors.Is(err, kv.ErrFutureRevision):
		if old <= began.revision && !r.get.Serializable {
			c.w.fail("%v: the newest revision was %d when it began", r, began.revision)
		}
		return
	case err != nil:
		if !c.permitted(r, began, err) {
			c.w.fail("%v: %w", r, err)
		}
		return
	}
	c.w.report.Operations++
	if !c.permitted(r, began, nil) {
		c.w.fail("%v: %q may not read that", r, r.user)
	}
	if response.Revision > c.model.Revision() || response.Revision < began.revision && !r.get.Serializable {
		c.w.fail("%v: answered at revision %d, the newest was %d when it began and is %d now", r, response.Revision, began.revision, c.model.Revision())
		return
	}
	if diff := difference(c.model.RangeAt(r.get, response.Revision), response); diff != "" {
		c.w.fail("%v: the response differs from the model's (-):\n%s", r, diff)
	}
}

// permitted reports whether the read was allowed, or rejected with the given error, at any time
// since it began. A serializable read may also use an earlier auth state.
func (c *checker) permitted(r *request, began position, rejection error) bool {
	for i, users := range c.since {
		over := i+1 < len(c.since) && c.since[i+1].count <= began.count
		if over && !r.get.Serializable {
			continue
		}
		caller := auth.Caller{User: r.user, Revision: users.state.Revision}
		if r.user == "" {
			caller = auth.Caller{}
		}
		if users.state.Permit(caller, &auth.Operation{Call: auth.Range, Span: r.get.Span}, noLeases) == rejection {
			return true
		}
	}
	return false
}

func difference(want, got any) string {
	if reflect.DeepEqual(want, got) { // much faster, and almost always sufficient
		return ""
	}
	return cmp.Diff(want, got, cmpopts.EquateEmpty(), cmpopts.EquateErrors())
}

// leaseExtended records that a grant or renewal which was sent at the time asked has succeeded.
func (c *checker) leaseExtended(id kv.LeaseID, asked time.Duration, ttl int64) {
	p := c.leaseStateOf(id)
	p.until = max(p.until, asked+time.Duration(float64(ttl)*fastest*float64(time.Second)))
	if p.ended != 0 && p.ended < p.until && !p.revoked {
		c.w.fail("lease %d ended after %v, and then a client was told that it lasts until %v", id, p.ended, p.until)
	}
}

func (c *checker) leaseStateOf(id kv.LeaseID) *leaseState {
	p := c.leases[id]
	if p == nil {
		p = &leaseState{}
		c.leases[id] = p
	}
	return p
}

func (c *checker) leaseEnds(id kv.LeaseID) {
	p := c.leaseStateOf(id)
	if !c.model.HasLease(id) {
		if p.ended != 0 && !p.revoked {
			c.w.fail("lease %d, which ended after %v, is revoked once more", id, p.ended)
		}
		return
	}
	p.ended = c.w.now
	if c.w.now < p.until && !p.revoked {
		c.w.fail("lease %d ends now, a client was promised that it lasts until %v", id, p.until)
	}
}
