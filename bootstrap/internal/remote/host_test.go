package remote

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// outcome is how a scripted command ends. A negative status drops the connection instead.
type outcome struct {
	stdout, stderr string
	status         int
}

// scriptedHost connects to an SSH server that runs nothing. script gets each command's input.
func scriptedHost(t *testing.T, script func(stdin io.Reader) outcome) *Host {
	key, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	config, listener := &ssh.ServerConfig{NoClientAuth: true}, porttest.Listen(t)
	config.AddHostKey(key)
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			serveScript(conn, config, script)
		}
	}()
	client, err := ssh.Dial("tcp", listener.Addr().String(), &ssh.ClientConfig{HostKeyCallback: ssh.FixedHostKey(key.PublicKey())})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return &Host{client: client}
}

// serveScript ignores its own errors, since the client sees them too.
func serveScript(conn net.Conn, config *ssh.ServerConfig, script func(io.Reader) outcome) {
	defer conn.Close()
	_, sessions, _, err := ssh.NewServerConn(conn, config)
	if err != nil {
		return
	}
	for offer := range sessions {
		session, requests, err := offer.Accept()
		if err != nil {
			return
		}
		_ = (<-requests).Reply(true, nil)
		stdin, marker := bufio.NewReader(session), ""
		for range 3 { // the command, sudo's password and the marker
			marker, _ = stdin.ReadString('\n')
		}
		o := script(stdin)
		fmt.Fprint(session, marker, o.stdout)
		fmt.Fprint(session.Stderr(), "a banner\n", marker, o.stderr)
		if o.status < 0 {
			return
		}
		_, _ = session.SendRequest("exit-status", false, []byte{0, 0, 0, byte(o.status)})
		session.Close()
	}
}

func TestFailedCommandIsNeverTakenAsDone(t *testing.T) {
	for want, o := range map[string]outcome{
		"exit status 3":               {status: 3},
		"[2Jthe disk is full":         {stderr: "xebec: \x1b[2Jthe disk is full\n", status: 1},
		"the SSH connection was lost": {stdout: "same", status: -1},
	} {
		h := scriptedHost(t, func(io.Reader) outcome { return o })
		if _, err := h.Upload(t.Context(), File{}, "/file", 0o600); !strings.HasPrefix(fmt.Sprint(err), want) {
			t.Errorf("got %q, want %q", err, want)
		}
	}
}

func TestLostLockIsReported(t *testing.T) {
	// The connection may end before Lock has seen its success.
	h, lost := scriptedHost(t, func(io.Reader) outcome { return outcome{stdout: "locked\n", status: -1} }), make(chan error, 1)
	err := h.Lock(t.Context(), "test", func(err error) { lost <- err })
	if err == nil {
		err = <-lost
	}
	if !strings.Contains(err.Error(), "the SSH connection was lost") || errors.Is(err, ErrLocked) {
		t.Errorf("got %v", err)
	}
}

func TestWhoGetsTheSudoPassword(t *testing.T) {
	const needed = "sudo: a password is required"
	for name, tc := range map[string]struct {
		probe, typed string
		unverified   bool
		sent, want   string
	}{
		"no sudo":              {probe: "missing", want: "the host has no sudo"},
		"not a sudoer":         {probe: "not allowed", want: "cannot use sudo: not allowed"},
		"the saved one first":  {probe: needed, typed: "right", sent: "saved right", want: "<nil>"},
		"three attempts":       {probe: needed, typed: "x", sent: "saved x x x", want: "sudo: sorry"},
		"an unverified host":   {probe: needed, unverified: true, want: "is not verified"},
		"typed for such a one": {probe: needed, unverified: true, typed: "right", want: "is not verified"},
		"its key is confirmed": {probe: needed, unverified: true, typed: "yes", sent: "saved yes yes yes", want: "sudo: sorry"},
	} {
		received := make(chan string, 2*maxAttempts)
		h := scriptedHost(t, func(stdin io.Reader) outcome {
			var password string
			if _, err := fmt.Fscan(stdin, &password); err != nil {
				return outcome{stdout: tc.probe}
			}
			if received <- password; password != "right" {
				return outcome{stderr: "sorry", status: 1}
			}
			return outcome{}
		})
		config := Config{SudoPassword: "saved"}
		h.keys = &hostKeys{accepted: newKey(t), unverified: tc.unverified}
		if tc.typed != "" {
			config.Ask = func(context.Context, string, bool) (string, error) { return tc.typed, nil }
		}
		err := NewDialer(config).becomeRoot(t.Context(), h, Target{})
		var sent []string
		for len(received) > 0 {
			sent = append(sent, <-received)
		}
		if strings.Join(sent, " ") != tc.sent || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("%s: sent %q and got %v, want %q and %s", name, sent, err, tc.sent, tc.want)
		}
	}
}

func newKey(t *testing.T) ssh.PublicKey {
	public, _, _ := ed25519.GenerateKey(nil) // crypto/rand does not fail
	key, err := ssh.NewPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func TestKeyThatNobodyHasCheckedGetsNoPassword(t *testing.T) {
	o := options{"hostname": {"host.test"}, "port": {"22"}, "stricthostkeychecking": {"accept-new"}, "userknownhostsfile": {t.TempDir() + "/known_hosts"}}
	d, key := NewDialer(Config{}), newKey(t)
	for _, run := range []struct {
		name         string
		key          ssh.PublicKey
		pinned, want string
	}{
		{"first run", key, "", "is not verified"},
		{"second run", key, "", "is not verified"},
		{"another key", newKey(t), "", "has changed"},
		{"host-key in the file", key, string(ssh.MarshalAuthorizedKey(key)), "<nil>"},
	} {
		keys, err := newHostKeys(o, Target{HostKey: run.pinned})
		if err != nil {
			t.Fatal(err)
		}
		if err = d.verify(t.Context(), keys, run.key); err == nil {
			err = d.allowPassword(t.Context(), keys)
		}
		if !strings.Contains(fmt.Sprint(err), run.want) {
			t.Errorf("%s: got %v, want %s", run.name, err, run.want)
		}
	}
}
