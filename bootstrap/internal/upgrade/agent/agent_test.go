package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/testing/buildtest"
	"github.com/xebec-io/xebec/internal/wait"
)

// rig is a Machine with two masters and a node, which are real processes of a small program. Its
// watchdog is a goroutine.
type rig struct {
	*testing.T
	agent     *Agent
	dir       string
	services  []*process
	old, new  build
	watchdog  sync.WaitGroup
	launchErr error

	mu         sync.Mutex
	restartErr error // returned by a Restart that has taken effect
	restarts   []string
	health     func(name string) error // of the new build
	kill       context.CancelFunc      // ends the watchdog
}

type build struct {
	File
	content []byte
}

type process struct {
	rig  *rig
	name string
	cmd  *exec.Cmd
}

const marker = "a-build-id-to-replace"

var buildProgram = sync.OnceValues(func() ([]byte, error) {
	dir, err := os.MkdirTemp("", "program-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := buildtest.Build(".", dir, "-ldflags=-s -w -buildid="+marker, "./testdata/program"); err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(dir, "program"))
})

func newRig(t *testing.T) *rig {
	r := &rig{T: t, dir: t.TempDir(), health: func(string) error { return nil }}
	r.agent = &Agent{dir: r.dir, machine: r}
	content, err := buildProgram()
	r.must(errors.Join(err, os.Mkdir(filepath.Dir(r.Program()), 0o755), os.WriteFile(r.Program(), content, 0o755)))
	r.old, r.new = r.variant(content), r.variant(bytes.ReplaceAll(content, []byte(marker), bytes.ToUpper([]byte(marker))))
	for _, name := range []string{"m1", "m2", "n1"} {
		p := &process{rig: r, name: name}
		r.must(p.Restart(t.Context(), 0))
		r.services = append(r.services, p)
	}
	r.restarts = nil
	t.Cleanup(func() {
		r.watchdog.Wait()
		for _, p := range r.services {
			p.stop()
		}
	})
	return r
}

func (r *rig) variant(content []byte) build {
	path := filepath.Join(r.TempDir(), "xebec")
	r.must(os.WriteFile(path, content, 0o600))
	file, err := Identify(path)
	r.must(err)
	return build{file, content}
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) Program() string               { return filepath.Join(r.dir, "bin", "xebec") }
func (r *rig) Prepare(context.Context) error { return nil }
func (r *rig) Cluster() (*rest.Config, phase.Cluster, error) {
	return nil, phase.Cluster{}, errors.New("no cluster")
}

func (r *rig) Services(context.Context) (list []Service) {
	for _, p := range r.services {
		list = append(list, p)
	}
	return list
}

func (r *rig) Launch(_ context.Context, command []string) error {
	if command[0] != r.agent.kept(r.old.Build) {
		r.Errorf("the watchdog is %s, not the old program", command[0])
	}
	if r.launchErr != nil {
		return r.launchErr
	}
	ctx, cancel := context.WithCancel(r.Context())
	r.mu.Lock()
	defer r.mu.Unlock()
	r.kill = cancel
	r.watchdog.Go(func() { _ = r.agent.Watch(ctx, slog.New(slog.DiscardHandler)) })
	return nil
}

func (p *process) Host() string               { return p.name }
func (p *process) Master() bool               { return p.name[0] == 'm' }
func (p *process) Log(context.Context) string { return "the log of " + p.name }

func (p *process) PID(context.Context) int {
	p.rig.mu.Lock()
	defer p.rig.mu.Unlock()
	return p.cmd.Process.Pid
}

func (p *process) stop() {
	if p.cmd != nil {
		_, _ = p.cmd.Process.Kill(), p.cmd.Wait()
	}
}

func (p *process) Restart(context.Context, time.Duration) error {
	p.rig.mu.Lock()
	defer p.rig.mu.Unlock()
	p.stop()
	p.rig.restarts = append(p.rig.restarts, p.name)
	p.cmd = exec.Command(p.rig.Program(), "serve")
	_, err := p.cmd.StdinPipe()
	return errors.Join(err, p.cmd.Start(), p.rig.restartErr)
}

func (p *process) Healthy(ctx context.Context, _ time.Time) error {
	if _, build := running(ctx, p); build == p.rig.new.Build {
		return p.rig.health(p.name)
	}
	return nil
}

func (r *rig) call(request Request) Response {
	r.Helper()
	response := r.agent.Call(r.Context(), request)
	if response.Error != "" {
		r.Fatalf("%s: %s", request.Action, response.Error)
	}
	return response
}

func (r *rig) refuses(request Request, want string) {
	r.Helper()
	if got := r.agent.Call(r.Context(), request).Error; !strings.Contains(got, want) {
		r.Errorf("%s: got the error %q, want %q", request.Action, got, want)
	}
}

func (r *rig) stage(file File, content []byte) bool {
	r.Helper()
	half := len(content) / 2
	r.call(Request{Action: Upload, Data: content[:half]})
	r.call(Request{Action: Upload, Offset: int64(half), Data: content[half:]})
	return r.call(Request{Action: Stage, File: file}).Staged != nil
}

func (r *rig) order() Order {
	r.Helper()
	if !r.stage(r.new.File, r.new.content) {
		r.Fatal("the program was not staged")
	}
	return Order{ID: "upgrade", Build: r.new.Build, Generation: 1, Timeout: time.Minute}
}

// follow carries out an order, and checks its result and what the machine runs afterwards.
func (r *rig) follow(o Order, result Phase, want build, restarts string) *Status {
	r.Helper()
	r.must(wait.Until(r.Context(), 2*time.Minute, func(context.Context) error {
		if a := r.call(Request{Action: Switch, Order: o}).Attempt; a.Running() {
			return fmt.Errorf("%+v", a)
		}
		return nil
	}))
	r.watchdog.Wait()
	s := r.call(Request{Action: Inspect}).Status
	if s.Attempt.Phase != result || s.Installed != want.Build || slices.ContainsFunc(s.Services, func(s ServiceStatus) bool { return s.Build.ID != want.Build }) {
		r.Errorf("got %+v with %+v, want %s and the build %s", s, s.Attempt, result, want.Build)
	}
	if got := strings.Join(r.restarts, " "); got != restarts {
		r.Errorf("got the restarts %q, want %q", got, restarts)
	}
	r.restarts = nil
	return s
}

func (r *rig) keeps(builds ...string) {
	r.Helper()
	got, _ := filepath.Glob(r.agent.kept("*"))
	for i := range got {
		got[i] = strings.TrimPrefix(filepath.Base(got[i]), keptPrefix)
	}
	if !slices.Equal(got, builds) {
		r.Errorf("the kept programs are %q, want %q", got, builds)
	}
}

func TestSwitchRollBackAndFinalize(t *testing.T) {
	r := newRig(t)
	if s := r.follow(r.order(), Done, r.new, "m1 m2 n1"); s.Generation != 1 || s.Previous.ID != r.old.Build || !s.PreviousHasAgent {
		t.Errorf("got the state %+v", s.State)
	}
	r.keeps(r.old.Build)
	back := Order{ID: "rollback", Build: r.old.Build, Rollback: true, Timeout: time.Minute}
	if s := r.follow(back, Done, r.old, "n1 m1 m2"); s.Previous != nil {
		t.Errorf("a second rollback would go to %s", s.Previous)
	}
	r.keeps()

	r.follow(r.order(), Done, r.new, "m1 m2 n1")
	r.call(Request{Action: Finalize})
	r.keeps()
	r.refuses(Request{Action: Switch, Order: back}, "is missing")
}

func TestUndo(t *testing.T) {
	for name, c := range map[string]struct {
		failing  string
		err      error
		timeout  time.Duration
		restarts string
	}{
		"the first is never healthy": {"m1", errors.New("not ready"), 200 * time.Millisecond, "m1 m1"},
		"the second master exits":    {"m2", ErrExited, time.Minute, "m1 m2 m2 m1"},
		"the node exits":             {"n1", ErrExited, time.Minute, "m1 m2 n1 n1 m1 m2"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.health = func(name string) error { return map[string]error{c.failing: c.err}[name] }
			o := r.order()
			o.Timeout = c.timeout
			s := r.follow(o, Undone, r.old, c.restarts)
			if got := s.Attempt.Error; !strings.Contains(got, c.err.Error()) || !strings.Contains(got, "the log of "+c.failing) || s.Previous != nil {
				t.Errorf("got the error %q and the state %+v", got, s.State)
			}
			r.keeps()
		})
	}
}

func TestUnhealthyMasterGoesFirstAndMayStayUnhealthy(t *testing.T) {
	r := newRig(t)
	r.health = func(name string) error { return map[string]error{"m2": ErrExited}[name] }
	o := r.order()
	o.Unhealthy = []string{"the master m2"}
	r.follow(o, Done, r.new, "m2 m1 n1")
}

func TestInterruptedWatchdogContinues(t *testing.T) {
	r := newRig(t)
	o, reached, release := r.order(), make(chan struct{}), make(chan struct{})
	var once sync.Once
	r.health = func(name string) error {
		if name == "m2" {
			once.Do(func() { close(reached); <-release })
		}
		return nil
	}
	r.launchErr = errors.New("systemd does not respond")
	r.refuses(Request{Action: Switch, Order: o}, "start the watchdog")
	if a := r.call(Request{Action: Inspect}).Status.Attempt; a != nil {
		t.Errorf("a refused order has left the attempt %+v", a)
	}
	r.launchErr = nil

	r.call(Request{Action: Switch, Order: o})
	<-reached
	other := o
	other.ID = "another"
	for _, request := range []Request{{Action: Switch, Order: other}, {Action: Finalize}, {Action: Unstage}} {
		r.refuses(request, "still switching")
	}
	r.kill()
	close(release)
	r.watchdog.Wait()
	if s := r.follow(o, Done, r.new, "m1 m2 n1"); s.Attempt.Starts != 2 {
		t.Errorf("the watchdog has started %d times, want 2", s.Attempt.Starts)
	}
}

func TestOldProgramIsTakenFromTheProcessAfterAPackageUpgrade(t *testing.T) {
	r := newRig(t)
	r.must(errors.Join(os.Remove(r.Program()), os.WriteFile(r.Program(), r.new.content, 0o755)))
	if r.call(Request{Action: Stage, File: r.new.File}).Staged == nil {
		t.Fatal("the installed program was not staged")
	}
	r.health = func(string) error { return ErrExited }
	r.follow(Order{ID: "upgrade", Build: r.new.Build, Timeout: time.Minute}, Undone, r.old, "m1 m1")
}

func TestStageRejectsBadPrograms(t *testing.T) {
	r := newRig(t)
	damaged := slices.Clone(r.new.content)
	damaged[len(damaged)/2]++
	if r.stage(r.new.File, damaged) || r.stage(r.new.File, r.new.content[:1000]) {
		t.Error("a damaged program was staged")
	}
	foreign := slices.Clone(r.new.content)
	foreign[18] = 0x16 // the ELF header's machine: s390
	r.call(Request{Action: Upload, Data: foreign})
	r.refuses(Request{Action: Stage, File: r.variant(foreign).File}, "exec format error")
	r.refuses(Request{Action: Stage, File: File{Build: "/../xebec", Size: 1}}, "invalid file")
	r.refuses(Request{Action: Upload, Offset: maxProgramSize, Data: []byte{1}}, "at most")
	r.refuses(Request{Action: Switch, Order: Order{ID: "x", Build: r.new.Build, Timeout: time.Minute}}, "is missing")
	r.keeps()
	if err := r.agent.checkSpace(1 << 55); !strings.Contains(fmt.Sprint(err), "free some space") {
		t.Errorf("a program that does not fit gets %v", err)
	}
}
