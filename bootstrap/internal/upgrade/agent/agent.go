//go:build linux && !client

package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/format"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/release"
)

// Agent carries out requests on one Machine.
//
// Requests that change the host hold the lock on StateDir. The watchdog does not: while an attempt
// is running, those requests are refused, and the watchdog alone writes the state.
type Agent struct {
	dir     string
	machine Machine
	// settle is how long a service must stay healthy, so that one that crashes soon after its start
	// does not pass.
	settle time.Duration
}

// NewAgent returns the agent of a machine whose state directory is dir.
func NewAgent(dir string, m Machine) *Agent {
	return &Agent{dir: dir, machine: m, settle: 3 * time.Second}
}

func (a *Agent) path(name string) string { return filepath.Join(a.dir, StateDir, name) }

// Call carries out a request. A failure is in the response's Error.
func (a *Agent) Call(ctx context.Context, r Request) (response Response) {
	var err error
	switch r.Action {
	case Inspect:
		response.Status, err = a.inspect(ctx)
	case Stage, Upload, Switch, Unstage, Finalize:
		response, err = a.change(ctx, r)
	default:
		response, err = a.callCluster(ctx, r)
	}
	if err != nil {
		return Response{Error: err.Error()}
	}
	return response
}

func (a *Agent) change(ctx context.Context, r Request) (response Response, err error) {
	if err := os.MkdirAll(a.path(""), 0o700); err != nil {
		return response, err
	}
	unlock, err := disk.LockDir(a.path(""))
	if err != nil {
		return response, err
	}
	defer unlock()
	s, err := a.readState()
	if err != nil {
		return response, err
	}
	if r.Action == Switch && s.Attempt != nil && s.Attempt.ID == r.Order.ID {
		return Response{Attempt: s.Attempt}, a.ensureWatchdog(ctx, s.Attempt)
	}
	if s.Attempt.Running() {
		return response, fmt.Errorf("the host is still switching to the build %s: run `xebec upgrade` again, which waits for it", s.Attempt.Build)
	}
	switch r.Action {
	case Stage:
		response.Staged, err = a.stage(ctx, s, r.File)
	case Upload:
		err = a.upload(r)
	case Switch:
		response.Attempt, err = a.begin(ctx, s, r.Order)
	case Unstage:
		err = errors.Join(a.prune(s), a.removeUpload())
	case Finalize:
		s.Previous, s.Finalized = nil, true
		if err = a.writeState(s); err == nil {
			err = errors.Join(a.prune(s), a.removeUpload())
		}
	}
	return response, err
}

func (a *Agent) inspect(ctx context.Context) (*Status, error) {
	const (
		checkTimeout = 10 * time.Second
		maxLeaseAge  = 40 * time.Second // after that, the cluster calls a node unreachable
	)
	state, err := a.readState()
	if err != nil {
		return nil, err
	}
	services := a.machine.Services(ctx)
	status := &Status{State: state, Arch: runtime.GOARCH, Services: make([]ServiceStatus, len(services))}
	status.Installed, _ = release.ShortID(a.machine.Program()) // A missing program differs from any build.
	builds := map[string]release.Build{}
	var wg sync.WaitGroup
	for i, s := range services {
		entry := &status.Services[i]
		*entry = ServiceStatus{Host: s.Host(), Master: s.Master()}
		pid, id := running(ctx, s)
		if id == "" {
			entry.Problem = nameOf(s) + " is not running"
			continue
		}
		if builds[id].ID == "" {
			builds[id], _, _ = describeInstalled(ctx, exe(pid)) // If it has exited, the check below says so.
		}
		entry.Build = builds[id]
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, checkTimeout)
			defer cancel()
			if err := s.Healthy(ctx, time.Now().Add(-maxLeaseAge)); err != nil {
				entry.Problem = fmt.Sprintf("%s is not healthy: %v", nameOf(s), err)
			}
		})
	}
	wg.Wait()
	return status, nil
}

// running returns a service's process and the ID of its build, which is empty if there is none.
func running(ctx context.Context, s Service) (pid int, build string) {
	pid = s.PID(ctx)
	build, _ = release.ShortID(exe(pid))
	return pid, build
}

const stateFile = "state.json"

func (a *Agent) readState() (s State, err error) {
	text, err := os.ReadFile(a.path(stateFile))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err == nil {
		err = json.Unmarshal(text, &s)
	}
	if err != nil {
		return s, fmt.Errorf("read %s: %w", a.path(stateFile), err)
	}
	return s, nil
}

func (a *Agent) writeState(s State) error {
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return err
	}
	return disk.ReplaceFile(a.path(stateFile), append(text, '\n'), 0o600)
}

// describeInstalled is Describe for a program that may be older than Command. Those have only the
// first format.
func describeInstalled(ctx context.Context, program string) (b release.Build, hasCommand bool, err error) {
	id, err := release.ShortID(program)
	if err != nil {
		return b, false, err
	}
	if id == release.Running().ID {
		return release.Running(), true, nil
	}
	if d, err := Describe(ctx, program); err == nil {
		return d.Build, true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	b = release.Build{ID: id, Arch: runtime.GOARCH, MinFormat: format.First, MaxFormat: format.First}
	out, _ := Run(ctx, nil, program, "--version") // A broken program has no version, and can still be replaced.
	_, _ = fmt.Sscanf(string(out), "xebec version %s", &b.Version)
	return b, false, nil
}
