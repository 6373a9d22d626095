//go:build guest

package guest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
)

// limit bounds each command and each wait. It only ends what would hang.
const limit = 15 * time.Minute

// run runs a bash script in the guest as root, with errexit and pipefail set. It returns the
// script's standard output and error without surrounding white space.
func (g *guest) run(script string) string {
	g.Helper()
	start := time.Now()
	out, err := g.try(script)
	if err != nil {
		g.Fatalf("%s: %v\n%s", script, err, out)
	}
	firstLine, _, _ := strings.Cut(strings.TrimSpace(script), "\n")
	g.progress(start, "$ "+firstLine)
	return out
}

// try is run for scripts that may fail.
func (g *guest) try(script string) (string, error) {
	client := g.ssh
	timeout := time.AfterFunc(limit, func() { client.Close() })
	defer timeout.Stop()
	session, err := client.NewSession()
	if err != nil {
		return "", err
	}
	defer session.Close()
	out, err := session.CombinedOutput("set -eo pipefail; exec 2>&1\n" + script)
	return strings.TrimSpace(string(out)), err
}

// eventually waits until condition returns nil.
func (g *guest) eventually(what string, condition func() error) {
	g.Helper()
	start := time.Now()
	for {
		err := condition()
		if err == nil {
			g.progress(start, what)
			return
		}
		if time.Since(start) > limit {
			g.Fatalf("%s: not after %s: %v", what, limit, err)
		}
		select {
		case <-g.exited:
			g.Fatalf("%s: the guest is off: %v", what, err)
		case <-time.After(2 * time.Second):
		}
	}
}

// succeeds returns a condition for eventually: the script exits with 0.
func (g *guest) succeeds(script string) func() error {
	return func() error {
		if out, err := g.try(script); err != nil {
			return fmt.Errorf("%s: %w\n%s", script, err, out)
		}
		return nil
	}
}

// client returns an API client for a kubeconfig file in the guest. It runs on the host and
// connects through SSH, which is much faster than starting kubectl under emulation. It keeps
// working after a reboot.
func (g *guest) client(kubeconfig string) *kubernetes.Clientset {
	g.Helper()
	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(g.run("cat " + kubeconfig)))
	g.check(err)
	config.QPS, config.Timeout = -1, time.Minute
	config.Proxy = noProxy
	config.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		return g.ssh.DialContext(ctx, network, address)
	}
	client, err := kubernetes.NewForConfig(config)
	g.check(err)
	return client
}

func noProxy(*http.Request) (*url.URL, error) { return nil, nil }

// connect waits for the guest's SSH server.
func (g *guest) connect() {
	g.Helper()
	private, err := os.ReadFile(filepath.Join(g.imageDir, "key"))
	g.check(err)
	signer, err := ssh.ParsePrivateKey(private)
	g.check(err)
	public, err := os.ReadFile(filepath.Join(g.imageDir, "host.pub"))
	g.check(err)
	hostKey, _, _, _, err := ssh.ParseAuthorizedKey(public)
	g.check(err)
	config := &ssh.ClientConfig{
		User: "root", Auth: []ssh.AuthMethod{ssh.PublicKeys(signer)},
		HostKeyCallback: ssh.FixedHostKey(hostKey), HostKeyAlgorithms: []string{hostKey.Type()},
	}
	g.eventually("boot", func() (err error) {
		g.ssh, err = dialSSH(g.sshAddress, config)
		return err
	})
}

// dialSSH bounds the handshake as well: QEMU accepts connections long before the guest does.
func dialSSH(address string, config *ssh.ClientConfig) (*ssh.Client, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	timeout := time.AfterFunc(20*time.Second, func() { conn.Close() })
	defer timeout.Stop()
	c, channels, requests, err := ssh.NewClientConn(conn, address, config)
	if err != nil {
		return nil, err
	}
	return ssh.NewClient(c, channels, requests), nil
}

// progress logs a finished step with the time since the first boot, and how long the step took.
func (g *guest) progress(start time.Time, step string) {
	g.Helper()
	g.Logf("%4.0fs (%3.0fs) %s", time.Since(g.booted).Seconds(), time.Since(start).Seconds(), step)
}
