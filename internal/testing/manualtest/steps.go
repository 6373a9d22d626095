package manualtest

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Step is an sh block of a page, and the text block after it if there is one.
type Step struct {
	Commands string
	Output   string // "..." matches any text, and all white space is alike
}

// Steps returns the steps of a page. The replacements are pairs of old and new text, such as addresses.
func Steps(t testing.TB, path string, replacements ...string) (steps []Step) {
	t.Helper()
	blocks := Parse(path, strings.NewReplacer(replacements...).Replace(ReadFile(t, path))).Blocks
	for i, b := range blocks {
		if b.Language == "sh" {
			steps = append(steps, Step{b.Text, "..."})
		} else if b.Language == "text" && i > 0 && blocks[i-1].Language == "sh" {
			steps[len(steps)-1].Output = b.Text
		}
	}
	if steps == nil {
		t.Fatalf("%s has no sh block", path)
	}
	return steps
}

// Shell runs steps.
type Shell struct {
	Env     []string // added to that of the test
	Prelude string   // commands that run first
}

const (
	shellTimeout = 10 * time.Minute
	endOfStep    = "=== end of step ==="
)

// Run runs the steps in one shell and returns what they printed. It returns an error for the first
// step that fails or has another output.
func (s Shell) Run(ctx context.Context, steps ...Step) (string, error) {
	script := s.Prelude + "\n"
	for _, step := range steps {
		script += step.Commands + "\necho " + endOfStep + "\n"
	}
	ctx, cancel := context.WithTimeout(ctx, shellTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Env = append(os.Environ(), s.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	outputs := strings.Split(string(out), endOfStep)
	for i, step := range steps {
		if i == len(outputs)-1 {
			return string(out), fmt.Errorf("these commands did not finish (%v):\n%s\noutput:\n%s", err, step.Commands, outputs[i])
		}
		if !matches(step.Output, outputs[i]) {
			return string(out), fmt.Errorf("these commands have another output:\n%s\ngot:\n%s\nwant:\n%s", step.Commands, outputs[i], step.Output)
		}
	}
	return string(out), err
}

func matches(want, got string) bool {
	parts := strings.Split(want, "...")
	for i, part := range parts {
		parts[i] = regexp.QuoteMeta(oneLine(part))
	}
	return regexp.MustCompile("^" + strings.Join(parts, ".*") + "$").MatchString(oneLine(got))
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }
