package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// options are the effective SSH settings for one host, by their lower-case names in ssh_config(5).
type options map[string][]string

// resolve asks `ssh -G` for the settings. No library reads all of ssh_config: distributions ship
// files with `Match final`, and users have `Match exec`, Include and canonical names.
func resolve(ctx context.Context, configFile string, t Target) (options, error) {
	if err := t.Validate(); err != nil {
		return nil, err
	}
	args := []string{"-G", "-T"}
	for _, option := range [][2]string{{"-F", configFile}, {"-l", t.User}, {"-i", t.IdentityFile}, {"-J", t.ProxyJump}} {
		if option[1] != "" {
			args = append(args, option[:]...)
		}
	}
	if t.Port != 0 {
		args = append(args, "-p", strconv.Itoa(t.Port))
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "ssh", append(args, "--", t.Host)...)
	var stderr bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Second
	out, err := cmd.Output()
	if errors.Is(err, exec.ErrNotFound) {
		return nil, errors.New("the SSH configuration is read with `ssh -G`: install OpenSSH's client")
	} else if err != nil {
		return nil, fmt.Errorf("read the SSH configuration: %s", cmp.Or(strings.TrimSpace(stderr.String()), err.Error()))
	}
	o := options{"host": {t.Host}}
	for line := range strings.Lines(string(out)) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), " "); value != "none" || name == "identityagent" {
			o[name] = append(o[name], value)
		}
	}
	return o, nil
}

func (o options) get(name string) string {
	if len(o[name]) == 0 {
		return ""
	}
	return o[name][0]
}

func (o options) address() string { return net.JoinHostPort(o.get("hostname"), o.get("port")) }

// keyAddress returns the host:port under which known_hosts lists the host. An alias has no port.
func (o options) keyAddress() string {
	if alias := o.get("hostkeyalias"); alias != "" {
		return net.JoinHostPort(alias, "22")
	}
	return o.address()
}

func (o options) connectTimeout() time.Duration {
	seconds, _ := strconv.Atoi(o.get("connecttimeout")) // zero if it is not set
	if o.get("proxycommand") != "" {
		seconds = cmp.Or(seconds, 60) // the command may ask the user to log in
	}
	return time.Duration(cmp.Or(seconds, 15)) * time.Second
}

// expand replaces the % tokens that `ssh -G` leaves in commands and paths.
func (o options) expand(text string) string {
	me := localUser()
	local, _ := os.Hostname() // only %l needs it
	return strings.NewReplacer("%%", "%", "%d", me.HomeDir, "%u", me.Username, "%i", me.Uid, "%l", local,
		"%h", o.get("hostname"), "%n", o.get("host"), "%p", o.get("port"), "%r", o.get("user")).Replace(text)
}

// files splits a list of file names. `ssh -G` expands the tilde in them and quotes nothing, although
// a home directory may have a space in its name, as is common on Windows.
func (o options) files(name string) []string {
	list := o.get(name)
	if home := localUser().HomeDir; strings.Contains(home, " ") {
		list = strings.NewReplacer(home+"/", "~/", home+`\`, "~/").Replace(list)
	}
	return strings.Fields(list)
}

// path expands the tokens, ${variables} and leading tilde of a file name.
func (o options) path(name string) string {
	if strings.Contains(name, "${") {
		name = os.ExpandEnv(name)
	}
	if name == "/dev/null" {
		return os.DevNull
	}
	name = strings.Replace(o.expand(name), "__PROGRAMDATA__", os.Getenv("ProgramData"), 1) // of OpenSSH for Windows
	if rest, ok := strings.CutPrefix(name, "~/"); ok {
		return filepath.Join(localUser().HomeDir, rest)
	}
	return name
}

// localUser returns the entry of the password database, where ssh finds the home directory.
func localUser() *user.User {
	if me, err := user.Current(); err == nil {
		return me
	}
	return &user.User{Username: os.Getenv("USER"), HomeDir: os.Getenv("HOME"), Uid: strconv.Itoa(os.Getuid())}
}
