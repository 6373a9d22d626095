//go:build linux && !client

package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/up"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
)

// UpgradeStep is the command that Upgrade runs on the hosts.
func UpgradeStep(ctx context.Context, verb, dir string, in io.Reader, out io.Writer, log *slog.Logger) error {
	if verb == agent.VerbDescribe {
		return json.NewEncoder(out).Encode(agent.DescribeSelf())
	}
	var a *agent.Agent
	local, err := up.Load(dir)
	isUp := err == nil
	if isUp {
		a = up.UpgradeAgent(local)
	} else if a, err = agent.OpenHost(dir); err != nil {
		return err
	}
	switch {
	case verb == agent.VerbCall:
		var request agent.Request
		if err := json.NewDecoder(io.LimitReader(in, agent.MaxMessage)).Decode(&request); err != nil {
			return fmt.Errorf("read the request: %w", err)
		}
		return json.NewEncoder(out).Encode(a.Call(ctx, request))
	case verb == agent.VerbPrepare && isUp:
		return up.AdaptToProgram(ctx, local)
	case verb != agent.VerbWatch:
		return fmt.Errorf("unknown step %q", verb)
	case !isUp:
		unlock, err := host.Lock()
		if err != nil {
			return err
		}
		defer unlock()
	}
	return a.Watch(ctx, log)
}

func (h *health) inspectUp(ctx context.Context, dir string, w io.Writer) error {
	c, err := up.Load(dir)
	if err != nil {
		return err
	}
	k, err := up.KubeconfigWithMasters(c)
	if err != nil {
		return err
	}
	err = h.inspect(ctx, k, w)
	if err != nil && up.Stopped(c) {
		return fmt.Errorf("the cluster in %s is stopped: `xebec up --dir %[1]s` starts it with its data", dir)
	}
	return err
}

// upgradeOfUp returns the upgrade of the cluster that Up made in dir, or nil if there is none.
func upgradeOfUp(dir string) func(context.Context, upgrade.Config) error {
	local, err := up.Load(dir)
	if err != nil {
		return nil
	}
	return func(ctx context.Context, c upgrade.Config) error { return up.Upgrade(ctx, local, c) }
}
