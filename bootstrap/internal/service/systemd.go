package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/xebec-io/xebec/internal/disk"
)

type systemd struct {
	dir   string // of unit files
	since time.Time
}

func (s *systemd) file(name string) string { return filepath.Join(s.dir, name+".service") }

func (s *systemd) Start(ctx context.Context, spec Spec) error {
	text := unit(spec)
	if old, err := os.ReadFile(s.file(spec.Name)); string(old) != text {
		// Stopped before the file changes, so that an interruption never leaves the old command
		// running under the new file.
		if err == nil {
			if err := stopUnit(ctx, spec.Name); err != nil {
				return err
			}
		}
		// The environment may hold a proxy's password.
		if err := disk.ReplaceFile(s.file(spec.Name), []byte(text), 0o640); err != nil {
			return err
		}
	}
	if err := systemctl(ctx, "enable", spec.Name); err != nil { // also reloads the unit files
		return err
	}
	return systemctl(ctx, "start", "--no-block", spec.Name)
}

func stopUnit(ctx context.Context, name string) error {
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return err
	}
	return systemctl(ctx, "stop", name)
}

func (s *systemd) Remove(ctx context.Context, name string) error {
	if _, err := os.Stat(s.file(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := systemctl(ctx, "disable", "--now", name); err != nil {
		return err
	}
	_ = systemctl(ctx, "reset-failed", name) // fails for a unit that has not failed
	if err := os.Remove(s.file(name)); err != nil {
		return err
	}
	return systemctl(ctx, "daemon-reload")
}

func (s *systemd) Log(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	// Without a journal there is nothing to show.
	out, _ := exec.CommandContext(ctx, "journalctl", "--quiet", "--no-pager", "--output=cat", "--lines=40",
		"--unit="+name, fmt.Sprintf("--since=@%d", s.since.Unix())).Output()
	return string(out)
}

func (*systemd) LogCommand(name string) string { return "journalctl -u " + name }

func (*systemd) StartsAtBoot() bool { return true }

func systemctl(ctx context.Context, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*stopTimeout)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// unit returns the text of the unit file.
func unit(spec Spec) string {
	after := "network.target network-online.target firewalld.service containerd.service crio.service"
	if spec.After != "" {
		after += " " + spec.After + ".service"
	}
	var words []string
	for _, word := range spec.Command {
		words = append(words, strings.ReplaceAll(quote(word), "$", "$$"))
	}
	text := fmt.Sprintf(`# Written by xebec init or xebec join. Settings belong in /etc/xebec/config.yaml.
[Unit]
Description=%s
Wants=network-online.target
After=%s
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=%s
Restart=always
RestartSec=2
TimeoutStartSec=15min
TimeoutStopSec=%.0f
WatchdogSec=120
LimitNOFILE=1048576
TasksMax=infinity
OOMScoreAdjust=-999
`, spec.Description, after, strings.Join(words, " \\\n\t"), stopTimeout.Seconds())
	if spec.RunsContainers {
		text += "KillMode=process\nDelegate=yes\n"
	}
	for _, variable := range spec.Environment {
		text += "Environment=" + quote(variable) + "\n"
	}
	return text + "\n[Install]\nWantedBy=multi-user.target\n"
}

// quote makes one literal word of systemd.syntax(7), whose escapes are Go's.
func quote(word string) string { return strings.ReplaceAll(strconv.Quote(word), "%", "%%") }
