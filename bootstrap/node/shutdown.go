package node

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"time"
)

// hostStopping distinguishes a shutdown of the host from a restart of the service, by asking
// systemd.
func hostStopping() bool {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	// The exit status is an error in every state but "running".
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	return strings.TrimSpace(string(state)) == "stopping"
}
