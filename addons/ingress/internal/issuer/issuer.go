// Package issuer obtains and renews certificates by ACME, and stores them in Secrets. One controller
// runs it at a time, and it works on one order at a time. docs/use/acme.md describes the rules.
//
// All namespaces share one account, because CAs limit new accounts. Two rules keep a namespace from
// getting a certificate for another's name: each order proves its names anew (see [ca.order]), and
// the proxies answer a challenge only for the namespace that ordered (see [translate.Challenges]).
package issuer

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/addons/ingress/internal/publish"
	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// settle is the time for all proxies to learn of a challenge before the CA asks them.
	settle                       = 2 * time.Second
	orderTimeout, requestTimeout = 2 * time.Minute, 15 * time.Second
	// The bounds of the interval between requests for a certificate's renewal information. The first
	// request waits too, so that a CA which always says "now" causes no tight loop.
	minInfoInterval, maxInfoInterval = time.Hour, 6 * time.Hour
)

// Config holds what the issuer needs.
type Config struct {
	Client   kubernetes.Interface
	Latest   func() *translate.Result
	Updated  chan struct{}                                                        // has a value when Latest has changed
	Dial     func(ctx context.Context, network, address string) (net.Conn, error) // may be nil
	Recorder record.EventRecorder
	Logger   *slog.Logger
}

type issuer struct {
	Config
	settings translate.ACMESettings
	state    *state               // nil until it is loaded
	jobs     map[string]*job      // by id
	served   map[string]time.Time // when each namespace last had its turn
}

// job is what the issuer remembers about an order in memory.
type job struct {
	*translate.Order
	id string // changes with the order and the settings, which thus ends a back-off

	leaf      *x509.Certificate // the current certificate, if there is one from this server
	suggested time.Time         // when the CA wants leaf to be renewed; zero if unknown
	askAt     time.Time         // when to ask for that

	issued    map[string][]byte // a key pair that is not stored yet
	notBefore time.Time         // after a failure that did not involve the CA
	backoff   wait.Backoff
	reported  bool // that it waits for a limit of the whole cluster
}

// Run keeps the certificates current until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	s := &issuer{Config: cfg, served: map[string]time.Time{}}
	backoff := wait.Backoff{First: time.Second, Max: time.Minute}
	for {
		next, err := s.step(ctx)
		if err == nil {
			backoff.Reset()
		} else if ctx.Err() == nil {
			cfg.Logger.Warn("ingress failed to read or write the ACME state", "err", err)
			wait.For(ctx, backoff.Next())
		}
		select {
		case <-cfg.Updated:
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// step does at most one job, so that each starts from the latest translation, and returns when to
// go on. Namespaces take turns, so that one with many orders cannot hold the others up.
func (s *issuer) step(ctx context.Context) (next time.Time, err error) {
	latest, now := s.Latest(), time.Now()
	s.settings, next = latest.ACME.ACMESettings, now.Add(time.Hour)
	if s.state == nil && len(latest.ACME.Orders) == 0 {
		return next, nil
	}
	if err := s.loadState(ctx); err != nil {
		return now, err
	}
	reached := func(t time.Time) bool {
		if t.After(now) && t.Before(next) {
			next = t
		}
		return !t.After(now)
	}
	var ready, unasked *job
	for _, j := range s.follow(latest) {
		if !reached(j.renewalTime()) {
			if !s.state.Backoffs[j.id].Demanded {
				delete(s.state.Backoffs, j.id)
			}
			if reached(later(j.askAt, s.state.Paused)) && j.Current.Labels[managedLabel] != "" {
				unasked = j
			}
		} else if reached(s.startTime(j)) && (ready == nil || s.served[j.Secret.Namespace].Before(s.served[ready.Secret.Namespace])) {
			ready = j
		}
	}
	switch {
	case ready != nil:
		s.served[ready.Secret.Namespace] = now
		s.try(ctx, ready)
	case unasked != nil:
		s.askForRenewalTime(ctx, unasked)
	default:
		return next, s.saveState(ctx, translate.Challenges{})
	}
	return now, s.saveState(ctx, translate.Challenges{})
}

// follow brings the jobs up to date, and returns those whose Secret could be read.
func (s *issuer) follow(latest *translate.Result) (list []*job) {
	jobs := map[string]*job{}
	for _, order := range latest.ACME.Orders {
		id := digest(s.settings, order.Secret, order.Object.GetUID(), slices.Sorted(slices.Values(order.Hosts)))
		j := cmp.Or(s.jobs[id], &job{id: id, backoff: wait.Backoff{First: time.Second, Max: time.Hour}})
		jobs[id] = j
		if latest.Unread[order.Secret] {
			continue
		}
		if j.Order == nil || j.Current != order.Current {
			if leaf := leafOf(order.Current, s.settings.Server); !leaf.Equal(j.leaf) {
				j.leaf, j.suggested, j.askAt = leaf, time.Time{}, time.Now().Add(minInfoInterval)
			}
		}
		j.Order, list = order, append(list, j)
	}
	s.jobs = jobs
	// A turn outlasts its order, or a namespace would get ahead by creating its Ingress again.
	maps.DeleteFunc(s.served, func(_ string, turn time.Time) bool { return time.Since(turn) > 24*time.Hour })
	return list
}

// leafOf returns the certificate in a Secret, unless the issuer got it from another server.
func leafOf(secret *corev1.Secret, server string) *x509.Certificate {
	if secret == nil || secret.Labels[managedLabel] != "" && secret.Annotations[serverAnnotation] != server {
		return nil
	}
	leaf, _ := pki.ParseCertificate(secret.Data[corev1.TLSCertKey]) // An invalid one is replaced.
	return leaf
}

// renewalTime is when two thirds of the certificate's life have passed, or earlier if the CA says
// so. It is zero if the certificate will not do.
func (j *job) renewalTime() time.Time {
	if j.leaf == nil || slices.ContainsFunc(j.Hosts, func(host string) bool { return j.leaf.VerifyHostname(host) != nil }) {
		return time.Time{}
	}
	due := j.leaf.NotAfter.Add(-j.leaf.NotAfter.Sub(j.leaf.NotBefore) / 3)
	if !j.suggested.IsZero() && j.suggested.Before(due) {
		return j.suggested
	}
	return due
}

// startTime returns when a job that is due may be tried. It reports a wait that the job's own
// failures do not explain.
func (s *issuer) startTime(j *job) time.Time {
	if j.issued != nil || j.foreign() {
		return j.notBefore
	}
	own := later(j.notBefore, s.state.Backoffs[j.id].Until)
	start, cause := s.state.opening(s.settings)
	for _, host := range j.Hosts {
		if until := s.state.Backoffs[s.hostKey(j, host)].Until; until.After(start) {
			start, cause = until, "the challenge for "+host+" has failed recently"
		}
	}
	if !j.reported && start.After(later(own, time.Now())) {
		j.reported = true
		s.eventf(j, corev1.EventTypeWarning, "CertificateDelayed", "the order for %s waits until %s or longer, because %s", j.Secret, start.UTC().Format(time.RFC3339), cause)
	}
	return later(own, start)
}

func (j *job) foreign() bool { return j.Current != nil && j.Current.Labels[managedLabel] == "" }

func (s *issuer) hostKey(j *job, host string) string {
	return digest(s.settings, j.Secret.Namespace, host)
}

func (s *issuer) try(ctx context.Context, j *job) {
	limited, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	var err error
	if j.foreign() {
		err = errors.New("the Secret was not made by this issuer: delete it, or name another")
	} else if j.issued == nil {
		j.issued, err = s.obtain(limited, j)
	}
	if err == nil {
		err = s.store(limited, j.Secret, j.issued)
	}
	switch j.reported = err != nil; {
	case ctx.Err() != nil:
	case err != nil:
		j.notBefore = time.Now().Add(j.backoff.Next())
		s.Logger.Warn("ingress failed to obtain a certificate", "secret", j.Secret, "err", err)
		s.eventf(j, corev1.EventTypeWarning, "CertificateFailed", "no certificate for %s, next attempt in %v: %v", j.Secret, time.Until(s.startTime(j)).Round(time.Second), err)
	default:
		j.issued = nil
		j.backoff.Reset()
		s.eventf(j, corev1.EventTypeNormal, "CertificateIssued", "%s has a new certificate for %v", j.Secret, j.Hosts)
	}
}

// obtain orders a key pair, and records when the CA may be asked again.
func (s *issuer) obtain(ctx context.Context, j *job) (pair map[string][]byte, err error) {
	c := s.connect()
	defer c.close()
	if err := s.logIn(ctx, c, j.Secret.Namespace); err != nil {
		if c.shared {
			s.state.delay(digest(s.settings), maxShortBackoff, c.retryAt)
		} else {
			s.state.delay(j.id, maxBackoff, c.retryAt)
		}
		s.state.Paused = later(s.state.Paused, c.retryAt)
		return nil, err
	}
	delete(s.state.Backoffs, digest(s.settings))
	pair, err = c.order(ctx, j.Hosts, j.leaf, s.state.spend, func(answers map[string]string) error {
		if err := s.saveState(ctx, translate.Challenges{Namespace: j.Secret.Namespace, Answers: answers}); err != nil {
			return fmt.Errorf("publish the challenges: %w", err)
		}
		wait.For(ctx, settle)
		return ctx.Err()
	})
	// After a success, the back-off ends when the watch shows the Secret. It covers one that is
	// deleted again at once, and a certificate that is due as soon as it is issued.
	s.state.delay(j.id, maxBackoff, c.retryAt)
	// A CA counts failed challenges by account and name, so a namespace must not be able to use up
	// another's allowance by ordering the same name many times.
	for _, host := range c.challenged {
		s.state.delay(s.hostKey(j, host), maxShortBackoff, time.Time{})
	}
	if err == nil {
		for _, host := range j.Hosts {
			delete(s.state.Backoffs, s.hostKey(j, host))
		}
	}
	// A rate limit on an order usually concerns only its domain.
	if c.unavailable {
		s.state.Paused = c.retryAt
	}
	return pair, err
}

// askForRenewalTime uses ACME Renewal Information (RFC 9773). It is optional, so a failure is not
// reported.
func (s *issuer) askForRenewalTime(ctx context.Context, j *job) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	c := s.connect()
	defer c.close()
	interval := maxInfoInterval
	if info, err := c.GetRenewalInfo(ctx, j.leaf); err == nil {
		if window := info.SuggestedWindow; j.suggested.Before(window.Start) || j.suggested.After(window.End) {
			j.suggested = info.SelectedTime
		}
		if info.RetryAfter != nil {
			interval = min(max(time.Until(*info.RetryAfter), minInfoInterval), maxInfoInterval)
		}
	}
	j.askAt = later(time.Now().Add(interval), c.retryAt)
}

func (s *issuer) eventf(j *job, kind, reason, format string, args ...any) {
	s.Recorder.Eventf(publish.Reference(j.For, j.Object), kind, reason, format, args...)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
