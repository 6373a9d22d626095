package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
)

const (
	defaultTimeout = 2 * time.Minute
	maxOutput      = 16 << 20
	maxQuoted      = 8 << 10 // of standard error, in an ExitError
)

// Host is a connection to a host on which commands run as root.
type Host struct {
	client *ssh.Client
	keys   *hostKeys
	// sudo is the command that elevates another, if one is needed, and password is its input.
	sudo     []string
	password string
}

// Command is a program to run on a host, in the root directory.
type Command struct {
	Args []string // visible in the host's process list and sudo's log, so secrets belong in Stdin
	// Stdin is copied in the background, and may still be read when Run has returned.
	Stdin   io.Reader
	Stdout  io.Writer     // nil discards it
	Timeout time.Duration // default: two minutes
}

// ExitError reports a command that ran and failed.
type ExitError struct {
	Status int
	Stderr string // its end
}

func (e *ExitError) Error() string {
	return cmp.Or(strings.TrimPrefix(e.Stderr, "xebec: "), fmt.Sprintf("exit status %d", e.Status))
}

// Output runs a command and returns up to 16 MiB of its standard output.
func (h *Host) Output(ctx context.Context, args ...string) ([]byte, error) {
	out := &tail{limit: maxOutput}
	err := h.Run(ctx, Command{Args: args, Stdout: out})
	if err == nil && out.dropped {
		return nil, fmt.Errorf("%s printed more than %d MiB", args[0], maxOutput>>20)
	}
	return out.text, err
}

// DialContext opens a connection from the host, like `ssh -L`. Its sshd may forbid that.
func (h *Host) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return h.client.DialContext(ctx, network, address)
}

// The login shell may be csh or fish, which quote differently. So it gets a constant that all
// shells read alike, and the real command is the first line of standard input.
const loginCommand = `/bin/sh -c 'IFS= read -r line && eval "$line"'`

// launcher runs as root with a random marker as $0. It skips its input up to the marker, in case
// sudo has not read the password, and prints the marker to separate the command's output from what
// the login scripts and sudo have printed.
const launcher = `while IFS= read -r line; do if [ "$line" = "$0" ]; then echo "$0"; echo "$0" >&2; cd /; umask 022; ` +
	`export PATH="$PATH:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"; exec "$@"; fi; done; exit 1`

// Run runs a command and waits for it. If ctx ends or the timeout passes, the command is sent
// SIGTERM, which sshd may ignore, and its input and output are closed.
func (h *Host) Run(ctx context.Context, c Command) error {
	timeout := cmp.Or(c.Timeout, defaultTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s did not finish within %s", c.Args[0], timeout))
	defer cancel()
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	marker := "xebec-" + rand.Text()
	line, err := shellLine(slices.Concat(h.sudo, []string{"/bin/sh", "-c", launcher, marker}, c.Args))
	if err != nil {
		return err
	}
	session, err := h.client.NewSession()
	if err != nil {
		return fmt.Errorf("open an SSH session: %w", err)
	}
	defer session.Close()
	stdin, err := session.StdinPipe()
	if err != nil {
		return err
	}
	stderr := &tail{limit: maxQuoted}
	out := &afterMarker{marker: []byte(marker + "\n"), w: cmp.Or(c.Stdout, io.Discard), failed: session.Close}
	session.Stdout, session.Stderr = out, stderr
	if err := session.Start(loginCommand); err != nil {
		return fmt.Errorf("start a command: %w", err)
	}
	go func() {
		// A command may end without reading its input. One that needs all of it has to check.
		defer stdin.Close()
		if _, err := io.WriteString(stdin, line+"\n"+h.password+"\n"+marker+"\n"); err == nil && c.Stdin != nil {
			_, _ = io.Copy(stdin, c.Stdin)
		}
	}()
	defer context.AfterFunc(ctx, func() {
		_ = session.Signal(ssh.SIGTERM)
		session.Close()
	})()
	err = session.Wait()
	message := string(stderr.text)
	if _, own, ok := strings.Cut(message, marker+"\n"); ok {
		message = own
	}
	message = Printable(strings.TrimSpace(message))
	exit, exited := errors.AsType[*ssh.ExitError](err)
	switch {
	case out.err != nil:
		return out.err
	case err == nil && out.found:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case !out.found && (err == nil || exited):
		return fmt.Errorf("the login does not run commands: %s", cmp.Or(message, Printable(strings.TrimSpace(string(out.skipped))), "it printed nothing"))
	case exited:
		return &ExitError{Status: exit.ExitStatus(), Stderr: message}
	}
	return fmt.Errorf("the SSH connection was lost: %w", err)
}

// shellLine returns one line of POSIX shell that executes the arguments as they are.
func shellLine(args []string) (string, error) {
	line := `n=$(printf '\nx'); n=${n%x}; exec` // $n is a line feed
	escape := strings.NewReplacer("'", `'\''`, "\n", `'"$n"'`)
	for _, arg := range args {
		if strings.ContainsRune(arg, 0) {
			return "", errors.New("an argument has a NUL byte")
		}
		line += " '" + escape.Replace(arg) + "'"
	}
	return line, nil
}

// afterMarker passes on what follows the marker.
type afterMarker struct {
	marker, skipped []byte
	found           bool
	w               io.Writer
	failed          func() error // ends the command when w fails
	err             error
}

func (a *afterMarker) Write(p []byte) (int, error) {
	rest := p
	if !a.found {
		a.skipped = append(a.skipped[max(0, len(a.skipped)-maxQuoted):], p...)
		if _, rest, a.found = bytes.Cut(a.skipped, a.marker); len(rest) == 0 {
			return len(p), nil
		}
	}
	if _, a.err = a.w.Write(rest); a.err != nil {
		_ = a.failed()
	}
	return len(p), a.err
}

// tail keeps the end of what is written.
type tail struct {
	limit   int
	text    []byte
	dropped bool
}

func (t *tail) Write(p []byte) (int, error) {
	if t.text = append(t.text, p...); len(t.text) > t.limit {
		t.text, t.dropped = t.text[len(t.text)-t.limit:], true
	}
	return len(p), nil
}
