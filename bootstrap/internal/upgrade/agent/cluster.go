//go:build linux && !client

package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/release"
)

func (a *Agent) callCluster(ctx context.Context, r Request) (response Response, err error) {
	// Only the installed program has the manifests of its add-ons.
	if installed, _ := release.ShortID(a.machine.Program()); (r.Action == UpdateAddons || r.Action == FinalizeCluster) && installed != release.Running().ID {
		return a.delegate(ctx, r)
	}
	config, settings, err := a.machine.Cluster()
	if err != nil {
		return response, err
	}
	defer utilnet.CloseIdleConnectionsFor(config.Transport) // or a master would keep one for each request
	k, err := kubernetes.NewForConfig(config)
	if err != nil {
		return response, err
	}
	switch r.Action {
	case Survey:
		response.Cluster, err = SurveyCluster(ctx, k)
	case Lock:
		if response.Rival, err = clusterlock.Take(ctx, k, r.Holder); err == nil {
			response.RemoteRun, err = remote.LockHolder()
		}
	case Unlock:
		err = clusterlock.Release(ctx, k, r.Holder)
	case UpdateAddons:
		response.Pending, err = addon.Update(ctx, config, settings, r.Builds)
	case RestoreAddons:
		response.Pending, err = addon.Restore(ctx, config, r.Builds)
	case FinalizeCluster:
		response.Cluster = &Cluster{}
		if response.Cluster.Format, err = clusterapi.Finalize(ctx, k); err == nil {
			response.Pending, err = addon.Finalize(ctx, config, settings)
			err = errors.Join(err, enroll.RevokePlainTokens(ctx, k))
		}
	default:
		err = fmt.Errorf("this host's program (%s) does not know the action %q", release.Running(), r.Action)
	}
	return response, err
}

func (a *Agent) delegate(ctx context.Context, r Request) (response Response, err error) {
	request, err := json.Marshal(r)
	if err != nil {
		return response, err
	}
	out, err := Run(ctx, request, a.machine.Program(), Command, VerbCall, a.dir)
	if err == nil {
		err = json.Unmarshal(out, &response)
	}
	return response, err
}
