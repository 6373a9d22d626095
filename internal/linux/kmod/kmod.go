// Package kmod loads kernel modules.
package kmod

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"time"
)

// Load loads a module with modprobe. Its error names the remedy.
func Load(name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	program, err := exec.LookPath("modprobe")
	if err != nil {
		program = "/sbin/modprobe"
	}
	if out, err := exec.CommandContext(ctx, program, name).CombinedOutput(); err != nil {
		return fmt.Errorf("load kernel module %s: %w: %s (install kmod and the running kernel's modules, then run `modprobe %[1]s`)",
			name, err, bytes.TrimSpace(out))
	}
	return nil
}
