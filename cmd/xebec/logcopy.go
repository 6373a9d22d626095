//go:build linux && !client

package main

import (
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/internal/logdir"
)

// logCopyFlag is --log-copy-dir of a master or a node.
type logCopyFlag struct {
	dir    string
	writer *logdir.Copy
}

func (l *logCopyFlag) add(f *pflag.FlagSet) {
	f.StringVar(&l.dir, "log-copy-dir", "", "a node's pod log directory, in which the logs add-on gets a copy of this process's log")
}

func (l *logCopyFlag) newLogger(host, component string) *slog.Logger {
	if l.dir == "" {
		return newLogger()
	}
	l.writer = logdir.NewCopy(l.dir, host, component)
	return newLoggerTo(io.MultiWriter(l.writer, os.Stderr))
}

// end copies the error with which the process is about to exit, and returns it.
func (l *logCopyFlag) end(err error) error {
	if err != nil && l.writer != nil {
		fmt.Fprintln(l.writer, "xebec:", err)
	}
	return err
}
