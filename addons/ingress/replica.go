//go:build linux && !client

package ingress

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/ingress/internal/issuer"
	"github.com/xebec-io/xebec/addons/ingress/internal/publish"
	"github.com/xebec-io/xebec/addons/ingress/internal/source"
	"github.com/xebec-io/xebec/addons/ingress/internal/translate"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/election"
	"github.com/xebec-io/xebec/internal/kube/eventsink"
	"github.com/xebec-io/xebec/internal/loglimit"
)

// replica keeps a translation current. It is what proxies and controllers have in common.
type replica struct {
	ControllerConfig
	client kubernetes.Interface
	source *source.Source

	latest     atomic.Pointer[translate.Result]
	configured chan struct{} // closed when the first result is applied
	toIssue    chan struct{} // has a value when latest has changed
}

func newReplica(cfg ControllerConfig, role source.Role) (r *replica, err error) {
	r = &replica{ControllerConfig: cfg, configured: make(chan struct{}), toIssue: make(chan struct{}, 1)}
	api := rest.CopyConfig(cfg.API)
	api.QPS, api.UserAgent, api.ContentType = -1, translate.App, runtime.ContentTypeProtobuf // each writer bounds its concurrency
	if r.client, err = kubernetes.NewForConfig(api); err != nil {
		return nil, err
	}
	r.source, err = source.New(api, r.client, cfg.Namespace, role, cfg.Logger)
	return r, err
}

// configure translates after every change, without delay. Changes that arrive meanwhile are handled
// together by the next translation.
func (r *replica) configure(ctx context.Context, apply func(result *translate.Result, start time.Time) error) error {
	log := loglimit.New(r.Logger)
	if !r.source.Await(ctx) {
		return nil
	}
	for {
		start := time.Now()
		result, err := r.source.Translate(ctx)
		if result != nil {
			err = errors.Join(err, apply(result, start))
			if r.latest.Swap(result) == nil {
				r.Logger.Info("ingress is configured")
				close(r.configured)
			}
			source.Signal(r.source.StatusChanged)
			source.Signal(r.toIssue)
		}
		var retry <-chan time.Time
		if err != nil && ctx.Err() == nil {
			log.Warn("", "ingress configuration is incomplete", "err", err)
			retry = time.After(source.RetryInterval)
		}
		select {
		case <-r.source.Changed:
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

func (r *replica) campaign(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-r.configured:
		return election.Run(ctx, election.Config{Client: r.client, Namespace: r.Namespace, Name: translate.App, Identity: r.Identity, Raft: r.Raft, Logger: r.Logger}, r.lead)
	}
}

func (r *replica) lead(ctx context.Context) error {
	events := eventsink.Start(ctx, r.client)
	defer events.Shutdown()
	recorder := events.NewRecorder(scheme.Scheme, corev1.EventSource{Component: translate.App})
	group, ctx := component.WithContext(ctx)
	group.Go(func() error {
		return publish.Run(ctx, publish.Config{
			Client: r.client, Namespace: r.Namespace, Source: r.source, Latest: r.latest.Load, Recorder: recorder, Logger: r.Logger,
		})
	})
	group.Go(func() error {
		return issuer.Run(ctx, issuer.Config{Client: r.client, Latest: r.latest.Load, Updated: r.toIssue, Dial: r.DialACME, Recorder: recorder, Logger: r.Logger})
	})
	return group.Wait()
}
