package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"gotest.tools/gotestsum/testjson"
)

// test runs `go test`. It prints a line for each package as it ends, the output of failed tests, and
// a summary. With -v it prints all output.
func test(ctx context.Context, out io.Writer, args []string) error {
	began := time.Now()
	cmd := goCommand(ctx, append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	run, scanErr := testjson.ScanTestOutput(testjson.ScanConfig{
		Stdout: events, Handler: progress{out, slices.Contains(args, "-v")}, IgnoreNonJSONOutputLines: true,
		Stop: func() { events.Close() },
	})
	err = errors.Join(scanErr, cmd.Wait())
	s := summarize(run, ctx.Err() != nil)
	s.print(out, time.Since(began))
	switch {
	case err != nil:
		return fmt.Errorf("go test: %w", cmp.Or(context.Cause(ctx), err))
	case s.Failed > 0:
		return errors.New("tests failed, but their TestMain exited with 0")
	case s.counts == counts{}:
		return errors.New("no test matches")
	}
	return nil
}

// progress prints events as they arrive.
type progress struct {
	out     io.Writer
	verbose bool
}

func (p progress) Event(e testjson.TestEvent, run *testjson.Execution) error {
	pkg, name := run.Package(e.Package), testjson.RelativePackagePath(e.Package)
	var lines []string
	switch {
	case p.verbose || e.Action == testjson.ActionBuild:
		lines = []string{e.Output}
	case e.Action == testjson.ActionFail:
		lines = slices.DeleteFunc(slices.Clone(pkg.OutputLines(pkg.LastFailedByName(e.Test))), isFraming)
	case e.Action == testjson.ActionPass && e.PackageEvent() && !pkg.IsEmpty():
		lines = []string{fmt.Sprintf("ok  \t%s\t%.1fs\n", name, e.Elapsed)}
	}
	_, err := io.WriteString(p.out, strings.Join(lines, ""))
	return err
}

func (p progress) Err(line string) error {
	_, err := fmt.Fprintln(p.out, line)
	return err
}

func isFraming(line string) bool { return strings.HasPrefix(line, "=== ") }
