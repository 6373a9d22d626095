// Package agent carries out the hub's Works in one member, and reports back.
//
// [Run] works in sessions. A session lists the Works, applies them, and renews the member's Lease
// until the hub is lost; the next one starts with new caches. Between sessions the agent does
// nothing, and the member runs on as an ordinary cluster.
//
// The agent keeps no state of its own. Each object that it has applied carries the revision of its
// Work, and decide.go has the rules by which it may be changed or deleted.
//
// # Example
//
// An object follows its Work only from a revision that the Work descends from:
//
//	on the hub                revision        ancestors   object   the agent
//	created                   r1                          none     applies r1
//	edited twice              r3              r1 r2       r1       applies r3
//	restored from a backup    r1                          r3       reports Diverged
//	deleted                   r4, tombstone   r1          r3       reports Diverged
//	xebec federation resume   r4, tombstone   r3 r1       r3       deletes the object
//
// Real revisions are random, so the restored hub cannot issue r3 a second time.
package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation/internal/credential"
	"github.com/xebec-io/xebec/addons/federation/internal/heartbeat"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	requestTimeout = 30 * time.Second
	// renewInterval is short so that a rotation of the hub's keys need not wait long for members.
	renewInterval = 5 * time.Minute
)

// Config is what an agent needs.
type Config struct {
	Member *rest.Config
	Hub    *credential.Connection
	Logger *slog.Logger
}

type agent struct {
	connection *credential.Connection
	namespace  string // on the hub
	hub        kubernetes.Interface
	federation *api.Client
	member     kubernetes.Interface
	objects    dynamic.Interface // of the member
	log        *slog.Logger
}

// Run works until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	a := &agent{connection: cfg.Hub, namespace: api.MemberNamespace(cfg.Hub.Credential().Member), log: cfg.Logger}
	var errs [4]error
	a.hub, errs[0] = kubernetes.NewForConfig(cfg.Hub.Config())
	a.federation, errs[1] = api.NewClient(cfg.Hub.Config())
	a.member, errs[2] = kubernetes.NewForConfig(cfg.Member)
	a.objects, errs[3] = dynamic.NewForConfig(cfg.Member)
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	group, ctx := component.WithContext(ctx)
	capacity, err := newCapacity(a.member)
	if err != nil {
		return err
	}
	group.Go(func() error { return capacity.run(ctx) })
	group.Go(func() error {
		for last := ""; ; {
			err := a.session(ctx, capacity)
			if errors.Is(err, credential.ErrRejected) {
				err = fmt.Errorf("%w: it was revoked or has expired; join again with a new one from `xebec federation token`", err)
			}
			if !wait.For(ctx, time.Second) {
				return nil
			}
			if text := fmt.Sprint(err); text != last {
				a.log.Warn("no connection to the hub; all objects stay as they are", "err", err)
				last = text
			}
		}
	})
	return group.Wait()
}

func (a *agent) session(ctx context.Context, capacity *capacity) error {
	starting, cancel := context.WithTimeout(ctx, 2*heartbeat.Timeout)
	defer cancel()
	stored, err := credential.Load(starting, a.member) // A repeated join replaces it.
	if err != nil {
		return err
	}
	a.connection.Use(stored)
	if err := a.connection.Reconnect(starting); err != nil {
		return err
	}
	leases := a.hub.CoordinationV1().Leases(a.namespace)
	lease, err := leases.Get(starting, api.AgentName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	key, err := a.hub.CoreV1().Secrets(a.namespace).Get(starting, api.KeyName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	a.log.Info("connected to the hub")
	group, ctx := component.WithContext(ctx)
	group.Go(func() error { return a.runWorks(ctx, key.Data[api.KeyName]) })
	group.Go(func() error { return heartbeat.Run(ctx, leases, lease, a.memberReady) })
	group.Go(func() error { return a.every(ctx, heartbeat.Interval, "report", a.reporter(capacity)) })
	group.Go(func() error { return a.every(ctx, renewInterval, "credential renewal", a.renew) })
	return group.Wait()
}

// memberReady keeps an agent whose own API server is down from looking healthy.
func (a *agent) memberReady(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, heartbeat.Timeout)
	defer cancel()
	return a.member.Discovery().RESTClient().Get().AbsPath("/readyz").Do(ctx).Error() == nil
}

func (a *agent) every(ctx context.Context, interval time.Duration, what string, step func(context.Context) error) error {
	for {
		limited, cancel := context.WithTimeout(ctx, requestTimeout)
		err := step(limited)
		cancel()
		if errors.Is(err, errReplaced) {
			return err
		}
		pause := interval
		if err != nil && ctx.Err() == nil {
			a.log.Warn(what+" failed, will retry", "err", err)
			pause = min(interval, requestTimeout)
		}
		if !wait.For(ctx, pause) {
			return nil
		}
	}
}

// errReplaced ends a session, because the credential of a repeated join comes with a new key.
var errReplaced = errors.New("the credential has been replaced")

func (a *agent) renew(ctx context.Context) error {
	if stored, err := credential.Load(ctx, a.member); err != nil {
		return err
	} else if !reflect.DeepEqual(stored, a.connection.Credential()) {
		return errReplaced
	}
	renewed, err := a.connection.Renew(ctx)
	if err == nil {
		err = renewed.Save(ctx, a.member)
	}
	if err == nil {
		a.connection.Use(renewed)
	}
	return err
}
