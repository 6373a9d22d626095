// Package federation manages several clusters as one.
//
// Any cluster becomes the hub with [Init], and others [Join] it with a [Token]. Users write ordinary
// objects and Placements on the hub. [RunHub] turns them into one Work per object and member, and
// [RunAgent] in each member pulls its Works and applies them. internal/apis/federationapi has the types.
//
// Members never depend on the hub. An agent deletes an object only for a tombstone that descends
// from the revision that the object has, so a hub that is unreachable, empty or restored from a
// backup deletes nothing.
package federation

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/federation/internal/command"
	"github.com/xebec-io/xebec/addons/federation/internal/credential"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

// RunHub runs the hub's controller whenever this process leads, until ctx ends.
func RunHub(ctx context.Context, c command.Cluster, log *slog.Logger) error {
	host, _ := os.Hostname() // only for people who read the Lease
	return Master{Cluster: c, Name: host + "_" + rand.Text(), Logger: log}.RunHub(ctx)
}

// RunAgent runs the agent of a cluster that has joined, until ctx ends. It starts whether or not the
// hub can be reached.
func RunAgent(ctx context.Context, c command.Cluster, log *slog.Logger) error {
	return runAgent(ctx, c, "", log)
}

// runAgent takes localHub as a further address of the hub, unless it is empty.
func runAgent(ctx context.Context, c command.Cluster, localHub string, log *slog.Logger) error {
	client, err := kubernetes.NewForConfig(command.ClientConfig(c))
	if err != nil {
		return err
	}
	return component.Supervise(ctx, log, "agent", func(ctx context.Context) error {
		own, err := credential.Load(ctx, client)
		if err != nil {
			return err
		}
		connection := credential.Connect(own, c.HubTransport)
		connection.Local = localHub
		defer connection.Close()
		group, ctx := component.WithContext(ctx)
		group.Go(func() error { return runParts(ctx, log, agentParts(command.ClientConfig(c), connection, log)) })
		group.Go(func() error {
			for wait.For(ctx, time.Second) {
				if !slices.Equal(connection.Credential().Ranges.Pods, own.Ranges.Pods) {
					return errors.New("the cluster has joined again with other pod ranges")
				}
			}
			return nil
		})
		return group.Wait()
	})
}

func runParts(ctx context.Context, log *slog.Logger, parts []part) error {
	group, ctx := component.WithContext(ctx)
	for _, p := range parts {
		group.Go(func() error { return component.Supervise(ctx, log, p.name, p.run) })
	}
	return group.Wait()
}
