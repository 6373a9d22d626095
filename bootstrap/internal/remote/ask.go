package remote

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"unicode"

	"golang.org/x/term"
)

// maxAttempts is how often the user may type a passphrase or password.
const maxAttempts = 3

var errNoTerminal = errors.New("there is no terminal to ask on")

func (d *Dialer) canAsk(o options) bool { return d.config.Ask != nil && o.get("batchmode") != "yes" }

// ask puts a question to the user. The caller holds d.asking.
func (d *Dialer) ask(ctx context.Context, o options, question string, secret bool) (string, error) {
	if !d.canAsk(o) {
		return "", errNoTerminal
	}
	return d.config.Ask(ctx, question, secret)
}

// AskTerminal returns the value for Config.Ask, which is nil unless standard input is a terminal.
func AskTerminal() func(context.Context, string, bool) (string, error) {
	fd := int(os.Stdin.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return nil
	}
	return func(ctx context.Context, question string, secret bool) (string, error) {
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		fmt.Fprint(os.Stderr, question)
		var answer string
		done := make(chan error, 1)
		go func() {
			if !secret {
				line, err := bufio.NewReader(os.Stdin).ReadString('\n')
				answer = strings.TrimRight(line, "\r\n")
				done <- err
				return
			}
			typed, err := term.ReadPassword(fd)
			fmt.Fprintln(os.Stderr)
			answer = string(typed)
			done <- err
		}()
		select {
		case err := <-done:
			return answer, err
		case <-ctx.Done():
			return "", errors.Join(ctx.Err(), term.Restore(fd, state)) // turns the echo back on
		}
	}
}

// Printable removes control characters but for line ends and tabs from a host's text, so that it
// cannot drive the user's terminal.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return -1
		}
		return r
	}, text)
}
