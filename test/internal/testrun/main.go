// Testrun runs tests for the Makefile and reports their results. It never retries a test.
//
//	testrun test ARGS            `go test ARGS`, with a short summary
//	testrun cover DIR ARGS       the same, with the coverage of the tests and of the built program
//	testrun qualify FLAGS SUITE  make targets, one after the other on one build, with a page of results
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()
	var err error
	switch args := os.Args[1:]; {
	case len(args) > 1 && args[0] == "test":
		err = test(ctx, os.Stdout, args[1:])
	case len(args) > 2 && args[0] == "cover":
		err = cover(ctx, os.Stdout, args[1], args[2:])
	case len(args) > 1 && args[0] == "qualify":
		err = qualify(ctx, os.Stdout, args[1:])
	default:
		err = errors.New("run it through `make test`, `make cover` or `make qualify`")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
}

// command returns a command that is interrupted with all its children when ctx ends, as by Ctrl-C.
func command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	cmd.WaitDelay = time.Minute
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	return cmd
}

func goCommand(ctx context.Context, args ...string) *exec.Cmd {
	return command(ctx, cmp.Or(os.Getenv("GO"), "go"), args...)
}
