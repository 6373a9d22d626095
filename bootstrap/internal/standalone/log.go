package standalone

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"gopkg.in/natefinch/lumberjack.v2"

	"github.com/xebec-io/xebec/internal/logwriter"
)

// Log configures the process's log.
type Log struct {
	Level   slog.Level
	Console bool     // text instead of JSON
	Outputs []string // "stderr", "stdout" or file paths
	// Rotation, if not nil, rotates the file in Outputs, of which there must be one.
	Rotation *lumberjack.Logger
}

// open returns the logger, and the files to close after its last use.
func (l *Log) open() (*slog.Logger, io.Closer, error) {
	var writers []io.Writer
	var opened files
	for _, name := range l.Outputs {
		switch name {
		case "stderr":
			writers = append(writers, os.Stderr)
		case "stdout":
			writers = append(writers, os.Stdout)
		default:
			file, err := l.openFile(name)
			if err != nil {
				return nil, nil, errors.Join(fmt.Errorf("--log-outputs: %w", err), opened.Close())
			}
			writers, opened = append(writers, file), append(opened, file)
		}
	}
	return logwriter.New(io.MultiWriter(writers...), l.handler), opened, nil
}

func (l *Log) handler(out io.Writer) slog.Handler {
	options := &slog.HandlerOptions{Level: l.Level, ReplaceAttr: likeEtcd}
	if l.Console {
		return slog.NewTextHandler(out, options)
	}
	return slog.NewJSONHandler(out, options)
}

func (l *Log) openFile(path string) (io.WriteCloser, error) {
	if l.Rotation == nil {
		return os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	}
	l.Rotation.Filename = path
	_, err := l.Rotation.Write(nil) // opens the file, so that an error is reported at startup
	return l.Rotation, err
}

// likeEtcd writes the time and the level as etcd does, because log collectors parse them.
func likeEtcd(groups []string, a slog.Attr) slog.Attr {
	switch {
	case len(groups) > 0:
	case a.Key == slog.TimeKey:
		return slog.String("ts", a.Value.Time().Format("2006-01-02T15:04:05.000000Z0700"))
	case a.Key == slog.LevelKey:
		return slog.String(a.Key, strings.ToLower(a.Value.String()))
	}
	return a
}

type files []io.Closer

func (f files) Close() error {
	var errs []error
	for _, file := range f {
		errs = append(errs, file.Close())
	}
	return errors.Join(errs...)
}
