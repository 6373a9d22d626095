//go:build windows

package remote

import (
	"net"
	"os/exec"
	"syscall"

	"github.com/Microsoft/go-winio"
)

const (
	defaultAgent = `\\.\pipe\openssh-ssh-agent`
	hangUp       = syscall.SIGKILL
)

// shellCommand sets the command line itself, because cmd.exe does not understand Go's quoting.
func shellCommand(line string) *exec.Cmd {
	cmd := exec.Command("cmd.exe")
	cmd.SysProcAttr = &syscall.SysProcAttr{CmdLine: `cmd.exe /d /s /c "` + line + `"`}
	return cmd
}

func dialAgent(address string) (net.Conn, error) { return winio.DialPipe(address, nil) }
