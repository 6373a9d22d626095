package source

import (
	"context"
	"time"

	"github.com/xebec-io/xebec/addons/ingress/internal/handout"
	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

// maxHold is how long a new table waits for excerpts. A proxy may see a change before its master
// does, and would otherwise serve a host without its certificate for a moment.
const maxHold = 5 * time.Second

// excerpts is the state of a source with the role Proxy. Source.mu guards it.
type excerpts struct {
	offered map[translate.Key]bool
	// held are those in Source.objects. One that is no longer offered stays while it is wanted.
	held      map[translate.Key]*translate.Excerpt
	overdue   map[translate.Key]bool // no table waits for these again
	holdUntil time.Time
}

func (s *Source) followMasters(ctx context.Context) {
	var set handout.Set
	poll := component.Loop{
		Name: "certificates and settings from the masters", Logger: s.logger, Backoff: wait.Backoff{First: 100 * time.Millisecond, Max: RetryInterval},
		Sync: func(ctx context.Context) error {
			next, err := handout.Next(ctx, s.client.CoreV1().RESTClient(), set)
			if err == nil && !handout.Same(set, next) {
				set = next
				s.setExcerpts(set)
			}
			return err
		},
	}
	for poll.Retry(ctx) {
	}
}

func (s *Source) setExcerpts(set handout.Set) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offered = map[translate.Key]bool{}
	for _, e := range set {
		if s.offered[e.Key] = true; s.held[e.Key] != e {
			s.held[e.Key] = e
			s.objects.Set(e.Key, e.Object())
		}
	}
	Signal(s.Changed)
}

func (s *Source) translateWithExcerpts() (*translate.Result, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.offered == nil {
		return nil, nil
	}
	result := s.translator.Translate(s.objects)
	for k := range s.held {
		if !s.offered[k] && !result.Wanted[k] {
			delete(s.held, k)
			s.objects.Set(k, nil)
		}
	}
	hold := false
	for k := range result.Wanted {
		if s.held[k] == nil {
			result.Unread[k], hold = true, hold || !s.overdue[k]
		}
	}
	if hold && s.holdUntil.IsZero() {
		s.holdUntil = time.Now().Add(maxHold)
		time.AfterFunc(maxHold, func() { Signal(s.Changed) })
	}
	if hold && time.Now().Before(s.holdUntil) {
		return nil, nil
	}
	if s.overdue, s.holdUntil = result.Unread, (time.Time{}); len(s.overdue) > 0 {
		return result, errIncomplete
	}
	return result, nil
}
