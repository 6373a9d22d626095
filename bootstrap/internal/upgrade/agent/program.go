package agent

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/xebec-io/xebec/internal/release"
)

// Command is the hidden subcommand of xebec that this package runs. Its verbs follow.
const Command = "upgrade-step"

// The verbs of Command. All but VerbDescribe take the state directory as their argument.
const (
	VerbDescribe = "describe" // print a Description
	VerbCall     = "call"     // read a Request and print its Response
	VerbWatch    = "watch"    // be the watchdog
	VerbPrepare  = "prepare"  // adapt a cluster of `xebec up` to this program
)

// Description is what a program says about itself.
type Description struct {
	release.Build
	Runtime bool `json:"runtime"` // it has a container runtime, inside or next to it
}

// Describe runs a program to learn its version and formats. That also shows that it can run here.
func Describe(ctx context.Context, program string) (d Description, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	out, err := Run(ctx, nil, program, Command, VerbDescribe)
	if err == nil {
		err = json.Unmarshal(out, &d)
	}
	if err != nil {
		return d, fmt.Errorf("the program does not work, or is not a xebec that has `xebec upgrade`: %w", err)
	}
	d.ID, err = release.ShortID(program)
	return d, err
}

// Identify reads a program's file.
func Identify(path string) (File, error) {
	id, err := release.ShortID(path)
	if err != nil {
		return File{}, err
	}
	f, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	sum := sha256.New()
	size, err := io.Copy(sum, f)
	return File{Build: id, SHA256: hex.EncodeToString(sum.Sum(nil)), Size: size}, err
}

// Run runs a program and returns its standard output. The error ends with its standard error.
func Run(ctx context.Context, stdin []byte, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(stdin), &stderr, time.Second
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("xebec %s: %w: %s", args[0], err, lastLines(stderr.String(), 10))
	}
	return out, nil
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n  ")
}
