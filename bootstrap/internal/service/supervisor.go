package service

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/wait"
)

// supervisor runs each service below `xebec supervise`, with a directory for its process ID, its spec
// and its log.
type supervisor struct {
	dir     string
	offsets map[string]int64 // the size of each log at Start
}

func (s *supervisor) logFile(name string) string { return filepath.Join(s.dir, name, machine.LogFile) }

func (s *supervisor) Start(ctx context.Context, spec Spec) error {
	dir := filepath.Join(s.dir, spec.Name)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	text, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	if old, _ := os.ReadFile(filepath.Join(dir, "spec.json")); string(old) != string(text) { // missing counts as changed
		if err := stop(dir); err != nil {
			return err
		}
		if err := disk.ReplaceFile(filepath.Join(dir, "spec.json"), text, 0o600); err != nil {
			return err
		}
	}
	log, err := os.OpenFile(s.logFile(spec.Name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	if info, err := log.Stat(); err == nil {
		s.offsets[spec.Name] = info.Size()
	}
	// The supervisor records itself, and exits if another one runs already.
	cmd := exec.Command(spec.Command[0], append([]string{"supervise", dir, "--"}, spec.Command...)...)
	cmd.Env = append([]string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}, spec.Environment...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // its output says why it ended
	return wait.Until(ctx, stopTimeout, func(context.Context) error {
		if _, alive, err := machine.Find(dir); alive || err != nil {
			return err
		}
		return fmt.Errorf("the supervisor has not started: see %s", log.Name())
	})
}

func (s *supervisor) Launch(_ context.Context, spec Spec) error {
	return Detach(spec.Command, s.logFile(spec.Name))
}

// Detach starts a command in a session of its own, and appends its output to a file.
func Detach(command []string, logFile string) error {
	if err := os.MkdirAll(filepath.Dir(logFile), 0o700); err != nil {
		return err
	}
	log, err := os.OpenFile(logFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // its output says why it ended
	return nil
}

func (s *supervisor) PID(_ context.Context, name string) int {
	if process, alive, _ := machine.Find(filepath.Join(s.dir, name)); alive {
		return process.Service().PID
	}
	return 0
}

func stop(dir string) error {
	process, alive, err := machine.Find(dir)
	if err != nil || !alive {
		return err
	}
	err = process.Stop(stopTimeout)
	// A service that ignored SIGTERM outlives its killed supervisor. Containers have groups of their own.
	_ = syscall.Kill(-process.PID, syscall.SIGKILL)
	return err
}

func (s *supervisor) Stop(_ context.Context, name string) error {
	if err := stop(filepath.Join(s.dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (s *supervisor) Remove(ctx context.Context, name string) error {
	if err := s.Stop(ctx, name); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(s.dir, name))
}

func (s *supervisor) Log(_ context.Context, name string) string {
	return machine.LogTail(filepath.Join(s.dir, name), s.offsets[name])
}

func (s *supervisor) LogCommand(name string) string { return "less " + s.logFile(name) }

func (*supervisor) StartsAtBoot() bool { return false }
