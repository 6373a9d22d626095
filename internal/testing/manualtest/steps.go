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

// TutorialOnHost returns the steps of the tutorial for a cluster of one host, which `xebec init` has made.
func TutorialOnHost(t testing.TB, address string) []Step {
	t.Helper()
	return Steps(t, "docs/tutorial.md", "make up\n", "", "make down\n", "", "10.213.0.101", address,
		"3 voters, quorum 2, 3 healthy: tolerates 1 failure.", "1 voter", "get deployment hello", "get deployment -n kube-system coredns")
}

// Shell runs steps.
type Shell struct {
	Env     []string // added to that of the test
	Prelude string   // commands that run first
	// Remote, if set, runs the script elsewhere, with `sh -e`, and returns all its output.
	Remote func(script string) (string, error)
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
	out, err := s.execute(ctx, script)
	outputs := strings.Split(out, endOfStep)
	for i, step := range steps {
		if i == len(outputs)-1 {
			return out, fmt.Errorf("these commands did not finish (%v):\n%s\noutput:\n%s", err, step.Commands, outputs[i])
		}
		if !matches(step.Output, outputs[i]) {
			return out, fmt.Errorf("these commands have another output:\n%s\ngot:\n%s\nwant:\n%s", step.Commands, outputs[i], step.Output)
		}
	}
	return out, err
}

func (s Shell) execute(ctx context.Context, script string) (string, error) {
	if s.Remote != nil {
		return s.Remote(script)
	}
	ctx, cancel := context.WithTimeout(ctx, shellTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", script)
	cmd.Env = append(os.Environ(), s.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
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
