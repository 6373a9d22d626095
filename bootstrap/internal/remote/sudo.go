package remote

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// becomeRoot finds out how commands get root's rights on a host.
func (d *Dialer) becomeRoot(ctx context.Context, h *Host, t Target) error {
	// -k ignores cached credentials, which would expire during the run.
	const probe = `if [ "$(id -u)" = 0 ]; then echo root; elif ! command -v sudo >/dev/null; then echo missing; ` +
		`elif LC_ALL=C sudo -k -n /bin/sh -c : 2>&1; then echo free; fi`
	out, err := h.Output(ctx, "/bin/sh", "-c", probe)
	answer := Printable(strings.TrimSpace(string(out)))
	switch {
	case err != nil:
		return err
	case answer == "root":
		return nil
	case answer == "missing":
		return errors.New("the user is not root and the host has no sudo: install sudo, or log in as root")
	case strings.HasSuffix(answer, "free"): // after any warnings
		h.sudo = []string{"sudo", "-n", "--"}
		return nil
	case !strings.Contains(answer, "password") && !strings.Contains(answer, "authentication"):
		return fmt.Errorf("the user cannot use sudo: %s", answer)
	}
	sudo := []string{"sudo", "-k", "-S", "-p", "", "--"}
	try := func(password string) error {
		return h.Run(ctx, Command{Args: append(sudo, "/bin/sh", "-c", ":"), Stdin: strings.NewReader(password + "\n")})
	}
	// Hosts usually share the password, so the last one that worked is tried first.
	d.asking.Lock()
	defer d.asking.Unlock()
	if err := d.allowPassword(ctx, h.keys); err != nil {
		return fmt.Errorf("sudo: %w", err)
	}
	password := d.sudoPassword
	err = errors.New("a password is required: run this in a terminal, or give --sudo-password-file")
	if password != "" {
		err = try(password)
	}
	for i := 0; err != nil && i < maxAttempts && d.config.Ask != nil; i++ {
		if password, err = d.config.Ask(ctx, "Password for sudo on "+t.String()+": ", true); err != nil {
			return err
		}
		err = try(password)
	}
	if err != nil {
		return fmt.Errorf("sudo: %w", err)
	}
	d.sudoPassword, h.sudo, h.password = password, sudo, password
	return nil
}
