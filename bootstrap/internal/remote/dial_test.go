package remote

import (
	"crypto/ed25519"
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func TestJumpHostIsDialledAgain(t *testing.T) {
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	settings := "IdentityAgent none\nIdentityFile " + dir + "/none\nStrictHostKeyChecking accept-new\nUserKnownHostsFile " + dir + "/known\n"
	key, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err := errors.Join(err, os.WriteFile(dir+"/config", []byte(settings), 0o600)); err != nil {
		t.Fatal(err)
	}
	config, listener := &ssh.ServerConfig{NoClientAuth: true}, porttest.Listen(t)
	config.AddHostKey(key)
	defer listener.Close()
	go func() { // drops the first connection before the login, and the others after it
		for first := true; ; first = false {
			conn, err := listener.Accept()
			if err != nil {
				return
			} else if !first {
				_, _, _, _ = ssh.NewServerConn(conn, config) // The client sees the error.
			}
			conn.Close()
		}
	}()
	d := NewDialer(Config{SSHConfig: dir + "/config"})
	defer d.Close()
	var last *ssh.Client
	for range 2 {
		waittest.Until(t, "a new connection", func() error {
			client, err := d.jumpHost(t.Context(), listener.Addr().String(), 0, false)
			if err == nil && client == last {
				return errors.New("it is the dropped one")
			}
			last = client
			return err
		})
	}
}
