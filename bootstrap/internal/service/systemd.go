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
	dir      string // of unit files
	stateDir string
	since    time.Time
}

func (s *systemd) file(name string) string { return filepath.Join(s.dir, name+".service") }

func (s *systemd) Start(ctx context.Context, spec Spec) error {
	// The environment may hold a proxy's password, and every user can read a unit's Environment=.
	environmentFile := filepath.Join(s.stateDir, spec.Name+".env")
	text, variables := unit(spec, environmentFile), environment(spec)
	oldVariables, _ := os.ReadFile(environmentFile) // missing counts as empty
	if old, err := os.ReadFile(s.file(spec.Name)); string(old) != text || string(oldVariables) != variables {
		// Stopped before the file changes, so that an interruption never leaves the old command
		// running under the new file.
		if err == nil {
			if err := stopUnit(ctx, spec.Name); err != nil {
				return err
			}
		}
		if err := os.MkdirAll(s.stateDir, 0o700); err != nil {
			return err
		}
		if err := disk.ReplaceFile(environmentFile, []byte(variables), 0o600); err != nil {
			return err
		}
		if err := disk.ReplaceFile(s.file(spec.Name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if err := systemctl(ctx, "enable", spec.Name); err != nil { // also reloads the unit files
		return err
	}
	return systemctl(ctx, "start", "--no-block", spec.Name)
}

func (s *systemd) Launch(ctx context.Context, spec Spec) error {
	if err := disk.ReplaceFile(s.file(spec.Name), []byte(taskUnit(spec)), 0o644); err != nil {
		return err
	}
	if err := systemctl(ctx, "enable", spec.Name); err != nil { // also reloads the unit files
		return err
	}
	// The last run may still be exiting, in which case start would do nothing.
	return systemctl(ctx, "restart", "--no-block", spec.Name)
}

func (*systemd) PID(ctx context.Context, name string) int {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=MainPID", "--value", name).Output()
	pid, _ := strconv.Atoi(strings.TrimSpace(string(out))) // 0 after an error, as for a stopped unit
	return pid
}

func stopUnit(ctx context.Context, name string) error {
	if err := systemctl(ctx, "daemon-reload"); err != nil {
		return err
	}
	return systemctl(ctx, "stop", name)
}

func (s *systemd) Stop(ctx context.Context, name string) error {
	if _, err := os.Stat(s.file(name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return stopUnit(ctx, name)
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
func unit(spec Spec, environmentFile string) string {
	// Stopping pods at shutdown needs D-Bus, through which runc and the kubelet manage their cgroups.
	after := "network.target network-online.target dbus.service firewalld.service containerd.service crio.service time-set.target"
	if spec.RunsContainers {
		// Units stop in reverse order, so pods stop while they still have their storage. A master has
		// none of these, because they may wait for a NAS or an NTP server.
		after += " time-sync.target remote-fs.target iscsid.service iscsi.service open-iscsi.service"
	}
	if spec.After != "" {
		after += " " + spec.After + ".service"
	}
	text := fmt.Sprintf(`# Written by xebec init or xebec join. Settings belong in /etc/xebec/config.yaml.
# Build ID: %s
[Unit]
Description=%s
Wants=network-online.target
After=%s
RequiresMountsFor=%s
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=%s
EnvironmentFile=-%s
Restart=always
RestartSec=2
TimeoutStartSec=15min
TimeoutStopSec=%.0f
WatchdogSec=120
LimitNOFILE=1048576
TasksMax=infinity
OOMScoreAdjust=-999
`, spec.BuildID, spec.Description, after, quote(spec.DataDir), commandLine(spec),
		strings.ReplaceAll(environmentFile, "%", "%%"), stopTimeout.Seconds())
	if spec.RunsContainers {
		text += "KillMode=process\nDelegate=yes\n"
	}
	return text + "\n[Install]\nWantedBy=multi-user.target\n"
}

// taskUnit returns the text of the unit file for Launch.
func taskUnit(spec Spec) string {
	return fmt.Sprintf(`# Written by xebec.
[Unit]
Description=%s
Wants=network-online.target
After=network-online.target
RequiresMountsFor=%s
ConditionFileIsExecutable=%s
StartLimitIntervalSec=0

[Service]
ExecStart=%s
Restart=on-failure
RestartSec=2
OOMScoreAdjust=-999

[Install]
WantedBy=multi-user.target
`, spec.Description, quote(spec.DataDir), strings.ReplaceAll(spec.Command[0], "%", "%%"), commandLine(spec))
}

func commandLine(spec Spec) string {
	var words []string
	for _, word := range spec.Command {
		words = append(words, strings.ReplaceAll(quote(word), "$", "$$"))
	}
	return strings.Join(words, " \\\n\t")
}

// environment returns the text of an EnvironmentFile, which is quoted as in a shell.
func environment(spec Spec) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "`", "\\`")
	var text strings.Builder
	for _, variable := range spec.Environment {
		name, value, _ := strings.Cut(variable, "=")
		fmt.Fprintf(&text, "%s=\"%s\"\n", name, escape.Replace(value))
	}
	return text.String()
}

// quote makes one literal word of systemd.syntax(7), whose escapes are Go's.
func quote(word string) string { return strings.ReplaceAll(strconv.Quote(word), "%", "%%") }
