// Package calltest makes each call of a procedure fail once, so that a test can check the state
// that the failure leaves, and that a second run converges:
//
//	for range faults.Each(t) {
//		failed := faults.During(run)
//		...
//	}
package calltest

import (
	"errors"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
)

// ErrInjected is the error of the call that fails.
var ErrInjected = errors.New("injected failure")

// Injector counts the calls that go through Do or Handler. The zero value fails none.
type Injector struct {
	Skip int // the number of calls at the start that never fail

	mu      sync.Mutex // guards the fields below
	round   int        // call round/2 fails; in odd rounds it takes effect first
	armed   bool
	calls   int
	failed  string // by the last During
	reached string // by any During of this round
}

// Each yields two rounds for each call, and a last one in which no call fails. It stops at the
// first round that fails the test, and logs its fault.
func (in *Injector) Each(t testing.TB) iter.Seq[int] {
	return func(yield func(int) bool) {
		if t.Failed() {
			return
		}
		defer in.locked(func() {
			if t.Failed() {
				t.Logf("the fault was in call %d (%s), after its effect: %v", in.round/2, in.reached, in.round%2 == 1)
			} else if in.round == 2*in.Skip {
				t.Error("no call went through the injector")
			}
		})
		for round, more := 2*in.Skip, true; more && !t.Failed(); round++ {
			in.locked(func() { in.round, in.reached = round, "" })
			more = yield(round)
			in.locked(func() { more = more && in.reached != "" })
		}
	}
}

// During applies this round's fault to run. It returns the name of the call that failed, or "".
func (in *Injector) During(run func()) (failed string) {
	in.locked(func() { in.armed, in.calls, in.failed = true, 0, "" })
	run()
	in.locked(func() { in.armed, failed = false, in.failed })
	return failed
}

// Do makes one call.
func (in *Injector) Do(name string, call func() error) error {
	var fails, takesEffect bool
	in.locked(func() {
		if fails, takesEffect = in.armed && in.calls == in.round/2, in.round%2 == 1; fails {
			in.failed, in.reached = name, name
		}
		in.calls++
	})
	if !fails {
		return call()
	}
	if takesEffect {
		_ = call() // Its result is lost.
	}
	return ErrInjected
}

// Handler treats each request as a call. It buffers the responses, so it cannot serve watches.
func (in *Injector) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		response := httptest.NewRecorder()
		if err := in.Do(r.Method+" "+r.URL.Path, func() error { next.ServeHTTP(response, r); return nil }); err != nil {
			_, _ = io.Copy(io.Discard, r.Body) // A client that still writes would get a reset.
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", response.Header().Get("Content-Type"))
		w.WriteHeader(response.Code)
		_, _ = response.Body.WriteTo(w) // fails only if the client is gone
	})
}

func (in *Injector) locked(f func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	f()
}
