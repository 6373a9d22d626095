package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/auth"
)

// thinkTime is the mean time between two requests of a client.
const thinkTime = 30 * time.Millisecond

// clientTimeout is a client's timeout for one request. It stays below etcdctl's five seconds.
func (w *World) clientTimeout() time.Duration { return 3*time.Second + 4*w.profile.latency }

// errGaveUp means that the client timed out.
var errGaveUp = errors.New("the client gave up")

// startClients starts the clients. Each sends one request at a time, to a random member.
func (w *World) startClients() {
	for range w.profile.clients {
		w.nextRequest()
	}
	w.repeatedly(500*time.Millisecond, func() {
		if p := w.randomProcess(); p != nil && w.rnd.IntN(3) < w.profile.compactionWeight {
			revision := max(1, w.checker.model.Revision()-kv.Revision(w.rnd.IntN(30)))
			w.note("compact %d", revision)
			p.spawn(func() { _ = p.sim.Compact(p.context(), revision) }) // the checker sees whether it happened
		}
	})
}

func (w *World) nextRequest() {
	w.after(w.exponential(thinkTime), func() {
		if w.recovering {
			return
		}
		if p := w.randomProcess(); p != nil {
			w.do(p, w.newRequest(), func(error) { w.nextRequest() })
		} else {
			w.nextRequest()
		}
	})
}

// request is a client's transaction or read.
type request struct {
	number int
	user   string // empty: anonymous
	txn    *kv.TxnRequest
	get    *kv.RangeRequest
}

func (r *request) String() string {
	if r.get != nil {
		return fmt.Sprintf("request %d of %q: get %s..%s at %d", r.number, r.user, r.get.Key, r.get.End, r.get.Revision)
	}
	return fmt.Sprintf("request %d of %q: %s", r.number, r.user, describe(r.txn))
}

func describe(t *kv.TxnRequest) string {
	text := ""
	for _, branch := range [][]kv.Op{t.Then, t.Else} {
		for _, op := range branch {
			switch {
			case op.Put != nil:
				text += fmt.Sprintf("put %s=%s ", op.Put.Key, op.Put.Value)
			case op.Delete != nil:
				text += fmt.Sprintf("delete %s..%s ", op.Delete.Key, op.Delete.End)
			case op.Range != nil:
				text += fmt.Sprintf("get %s..%s at %d ", op.Range.Key, op.Range.End, op.Range.Revision)
			}
		}
		text += "/ "
	}
	return text
}

// do sends a request to a member, checks the response, and passes its error to then.
func (w *World) do(p *process, r *request, then func(error)) {
	began, asked, finished := w.checker.now(), w.now, false
	w.open++
	finish := func(check func(), err error) {
		if finished {
			return
		}
		finished = true
		w.open--
		w.note("%v: request %d ends: %v", p, r.number, err)
		check()
		w.checkAvailable(r.String(), asked, err)
		then(err)
	}
	w.note("%v: %v", p, r)
	p.spawn(func() {
		p.stall()
		if r.get != nil {
			response, err := p.get(r.user, r.get)
			finish(func() { w.checker.read(r, began, response, err) }, err)
		} else {
			response, err := p.txn(r.user, r.txn)
			finish(func() { w.checker.checkTxn(r, began, response, err) }, err)
		}
	})
	w.after(w.clientTimeout()*11/10, func() { finish(func() { w.report.Unknown++ }, errGaveUp) })
}

// as returns the context of a user's request. The name is ignored while auth is disabled.
func (p *process) as(user string) context.Context {
	return auth.WithCredentials(p.context(), auth.Credentials{CommonName: user})
}

const keys = 5

func (w *World) key() []byte { return fmt.Append(nil, "key", w.rnd.IntN(keys)) }

func (w *World) span() kv.Span {
	switch w.rnd.IntN(4) {
	case 0:
		return kv.Prefix([]byte("key"))
	case 1:
		return kv.Span{Key: []byte("key1"), End: []byte("key4")}
	default:
		return kv.Span{Key: w.key()}
	}
}

// newRequest returns a random request that etcd's API allows: no transaction changes a key twice.
func (w *World) newRequest() *request {
	w.requests++
	r := &request{number: w.requests, user: w.randomUser()}
	if w.rnd.IntN(4) == 0 {
		r.get = &kv.RangeRequest{Span: w.span(), Serializable: w.rnd.IntN(5) == 0}
		if w.rnd.IntN(5) == 0 {
			r.get.Revision = w.oldRevision()
		}
		return r
	}
	r.txn = &kv.TxnRequest{}
	change := func(key []byte) kv.Op {
		if w.rnd.IntN(4) == 0 {
			return kv.Op{Delete: &kv.DeleteRequest{Span: kv.Span{Key: key}, PrevKV: true}}
		}
		return kv.Op{Put: &kv.PutRequest{Key: key, Value: fmt.Append(nil, r.number, ".", len(r.txn.Then)), PrevKV: true}}
	}
	read := kv.Op{Range: &kv.RangeRequest{Span: w.span()}}
	if w.rnd.IntN(10) == 0 {
		read.Range.Revision = w.oldRevision()
	}
	switch w.rnd.IntN(6) {
	case 0: // reads only
		r.txn.Then = []kv.Op{read, {Range: &kv.RangeRequest{Span: w.span()}}}
	case 1: // deletes everything
		r.txn.Then = []kv.Op{{Delete: &kv.DeleteRequest{Span: kv.Prefix([]byte("key")), PrevKV: true}}}
	case 2, 3: // compares one key and changes several
		r.txn.If = []kv.Compare{w.plausibleCompare()}
		for _, i := range w.rnd.Perm(keys)[:1+w.rnd.IntN(3)] {
			r.txn.Then = append(r.txn.Then, change(fmt.Append(nil, "key", i)))
		}
		r.txn.Then, r.txn.Else = append(r.txn.Then, read), []kv.Op{read}
	default:
		r.txn.Then = []kv.Op{change(w.key())}
	}
	tag(r.txn, r.number)
	return r
}

// plausibleCompare returns a condition that may well hold.
func (w *World) plausibleCompare() kv.Compare {
	key := w.key()
	now := w.checker.model.Keys(w.checker.model.Revision())[string(key)]
	if w.rnd.IntN(2) == 0 {
		return kv.Compare{Span: kv.Span{Key: key}, Target: kv.CompareMod, Number: int64(now.ModRevision)}
	}
	return kv.Compare{Span: kv.Span{Key: key}, Target: kv.CompareVersion, Number: now.Version}
}

func (w *World) oldRevision() kv.Revision {
	return max(1, w.checker.model.Revision()+1-kv.Revision(w.rnd.IntN(30)))
}
