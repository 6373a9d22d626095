//go:build unix

package remote

import (
	"net"
	"os/exec"
	"syscall"
)

const (
	defaultAgent = ""             // the agent's address without SSH_AUTH_SOCK
	hangUp       = syscall.SIGHUP // ends a ProxyCommand
)

func shellCommand(line string) *exec.Cmd { return exec.Command("/bin/sh", "-c", "exec "+line) }

func dialAgent(address string) (net.Conn, error) { return net.Dial("unix", address) }
