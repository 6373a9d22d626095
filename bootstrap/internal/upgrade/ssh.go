package upgrade

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/xebec-io/xebec/bootstrap/internal/clusterfile"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/release"
)

// SSH names the hosts of a cluster file.
type SSH struct {
	File   *clusterfile.File
	Dialer *remote.Dialer
	// Locked is true if the caller holds the remote.Host.Lock of the hosts.
	Locked bool
}

// OverSSH is Run for the hosts of a file. Those that have not been set up yet are left out.
//
// The hosts may be older than package agent, so each gets a copy of the running program, or else
// of the new one, which carries out the requests.
func OverSSH(ctx context.Context, s SSH, c Config) error {
	// For a rollback, the file's programs may be older than the runner that the upgrade has left.
	if len(c.Programs) == 0 && !(release.Client && (c.Rollback || c.Finalize)) {
		c.Programs = slices.Sorted(maps.Values(s.File.Programs))
	}
	runners, err := pathsByArchitecture(c.Programs)
	if err != nil {
		return err
	}
	if !release.Client {
		runners[runtime.GOARCH] = self()
	}
	files := map[string]remote.File{}
	for arch, path := range runners {
		if files[arch], err = remote.HashFile(path); err != nil {
			return err
		}
	}
	var all []*sshHost
	for _, h := range s.File.Hosts {
		all = append(all, &sshHost{name: cmp.Or(h.Name, h.SSH.Host), target: h.SSH, dialer: s.Dialer})
	}
	ctx, unlock := context.WithCancel(ctx)
	defer unlock()
	err = each(all, inspectParallel, func(h *sshHost) error {
		if h.conn, h.err = s.Dialer.Dial(ctx, h.target); h.err != nil && !errors.Is(h.err, remote.ErrUnreachable) {
			return fmt.Errorf("%s: %w", h.name, h.err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, h := range all { // in order, so that one of two runs gets all locks
		if h.err == nil && !s.Locked && !c.DryRun {
			// If this lock is lost with its connection, the cluster's lock still excludes other upgrades.
			if err := h.conn.Lock(ctx, "xebec upgrade", func(error) {}); err != nil {
				return fmt.Errorf("%s: %w", h.name, err)
			}
		}
	}
	err = each(all, uploadParallel, func(h *sshHost) error {
		if h.err != nil {
			return nil
		}
		if err := h.prepare(ctx, files); err != nil {
			return fmt.Errorf("%s: %w", h.name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	var hosts []Host
	for _, h := range all {
		if !h.bare {
			hosts = append(hosts, Host{Name: h.name, Call: h.call})
		}
	}
	err = Run(ctx, hosts, c)
	if err == nil && c.Finalize && !c.DryRun {
		return each(all, inspectParallel, func(h *sshHost) error { return h.removeRunner(ctx) })
	}
	return err
}

type sshHost struct {
	name   string
	target remote.Target
	dialer *remote.Dialer
	err    error // why it was not reached at the start
	bare   bool

	mu   sync.Mutex
	conn *remote.Host // nil after a failure
}

var runnerPath = agent.RunnerPath(access.DefaultDir)

// probe prints the architecture, the free KiB, and whether there is a runner. It prints nothing on a
// host that has not been set up.
const probe = `[ -e "$1/host.json" ] || exit 0
uname -m; df -Pk "$1" | { read -r _; read -r _ _ _ free _; echo "$free"; }; [ -x "$2" ] && echo true || echo false`

func (h *sshHost) prepare(ctx context.Context, runners map[string]remote.File) error {
	const minFreeKiB = 512 << 10
	out, err := h.conn.Output(ctx, "/bin/sh", "-c", probe, "sh", access.DefaultDir, runnerPath)
	if h.bare = err == nil && len(out) == 0; err != nil || h.bare {
		return err
	}
	var (
		machine   string
		freeKiB   int64
		hasRunner bool
	)
	if _, err := fmt.Fscan(bytes.NewReader(out), &machine, &freeKiB, &hasRunner); err != nil {
		return fmt.Errorf("look at the host: %w in %q", err, out)
	}
	arch := strings.NewReplacer("x86_64", "amd64", "aarch64", "arm64").Replace(machine)
	runner, ok := runners[arch]
	switch {
	case hasRunner && (!ok || freeKiB < minFreeKiB):
		return nil // The one from the last upgrade is good enough to roll it back.
	case !ok:
		return fmt.Errorf("it is an %s host: give a program for it with --binary, or with `programs` in the cluster file", remote.Printable(arch))
	case freeKiB < minFreeKiB:
		return fmt.Errorf("%s has only %d MiB free: free some space", access.DefaultDir, freeKiB>>10)
	}
	_, err = h.conn.Upload(ctx, runner, runnerPath, 0o755)
	return err
}

func (h *sshHost) call(ctx context.Context, r agent.Request) (response agent.Response, err error) {
	request, err := json.Marshal(r)
	if err != nil {
		return response, err
	}
	out := &limitedBuffer{}
	err = h.run(ctx, remote.Command{
		Args:  []string{runnerPath, agent.Command, agent.VerbCall, access.DefaultDir},
		Stdin: bytes.NewReader(request), Stdout: out, Timeout: callTimeout,
	})
	if err != nil {
		return response, err
	}
	return response, json.Unmarshal(out.text, &response)
}

func (h *sshHost) removeRunner(ctx context.Context) error {
	if h.err != nil || h.bare {
		return nil
	}
	return h.run(ctx, remote.Command{Args: []string{"rm", "-f", runnerPath}})
}

// run connects again if the last command has lost the connection.
func (h *sshHost) run(ctx context.Context, c remote.Command) (err error) {
	if h.err != nil {
		return h.err
	}
	h.mu.Lock()
	if h.conn == nil {
		h.conn, err = h.dialer.Dial(ctx, h.target)
	}
	conn := h.conn
	h.mu.Unlock()
	if err != nil {
		return err
	}
	err = conn.Run(ctx, c)
	if _, exited := errors.AsType[*remote.ExitError](err); err != nil && !exited && ctx.Err() == nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.conn = nil
	}
	return err
}

type limitedBuffer struct{ text []byte }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.text = append(b.text, p...); len(b.text) > agent.MaxMessage {
		return 0, errors.New("the response is too long")
	}
	return len(p), nil
}
