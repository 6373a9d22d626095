//go:build linux && !client

package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"strings"
	"time"

	"github.com/xebec-io/xebec/internal/component"
)

// ErrRejected means that a service would not start with its settings. It was not stopped for that.
var ErrRejected = errors.New("rejects its settings")

const checkTimeout = time.Minute

// DryRun is a Local whose Start only has the running program check the service's settings.
type DryRun struct {
	*Local
	Warnings io.Writer
}

// Start implements Host.
func (d DryRun) Start(ctx context.Context, r Role, flags []string) error {
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(limited, "/proc/self/exe", append(d.args(r, flags), "--check")...)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = "/", d.Warnings, &stderr, time.Second
	err := cmd.Run()
	if err == nil {
		return nil
	}
	if _, cause, ok := strings.Cut(stderr.String(), "xebec: "); ok {
		return fmt.Errorf("%s %w: %s", r.Service(), ErrRejected, strings.TrimSpace(cause))
	}
	// A check that hangs or is killed says nothing about the settings.
	fmt.Fprintf(d.Warnings, "warning: the settings of %s are not checked: %v\n", r.Service(), cmp.Or(limited.Err(), err))
	return ctx.Err()
}

// SettingsComponent returns the row of a service's table that reports the warnings, if there are any.
func SettingsComponent(warnings []string, log *slog.Logger) []component.Component {
	if len(warnings) == 0 {
		return nil
	}
	return []component.Component{{Name: "settings", Advisory: true, Run: func(ctx context.Context) error {
		problem := errors.New(strings.Join(warnings, "; "))
		log.Warn("settings have no effect", "err", problem)
		component.Report(ctx, problem)
		<-ctx.Done()
		return nil
	}}}
}
