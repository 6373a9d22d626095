package bootstrap

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/identity"
	"github.com/xebec-io/xebec/internal/machine"
	"github.com/xebec-io/xebec/internal/pki"
)

// readyLimit is how long a part of the cluster may take on a slow machine.
const readyLimit = 3 * time.Minute

// startMasters starts every master and waits until each of them serves the API.
func startMasters(ctx context.Context, c Config) error {
	members, err := c.members()
	if err != nil {
		return err
	}
	for _, m := range c.masters() {
		cluster := []string{"--initial-cluster", c.initialCluster()}
		if len(members) > 0 && !slices.Contains(members, m) {
			cluster = []string{"--join", strings.Join(peerURLs(members), ",")}
		}
		err := c.start(m, append([]string{"server",
			"--name", m.name, "--data-dir", m.dataDir(), "--cert-dir", m.certDir(),
			"--advertise-address", m.address.String(), "--route-pods",
			"--cluster-cidr", PodRange.String(), "--service-cluster-ip-range", ServiceRange.String()}, slices.Concat(cluster, c.certificateFlags())...)...)
		if err != nil {
			return err
		}
	}
	check, err := HealthCheck(filepath.Join(c.pkiDir(), "ca.crt"))
	if err != nil {
		return err
	}
	for _, m := range c.masters() {
		if err := poll(ctx, readyLimit, func() error { return check(ctx, m.api()) }); err != nil {
			return fmt.Errorf("%s does not serve the API: %w%s", m.name, err, lastWords(m))
		}
	}
	return nil
}

// members are the masters that have the cluster's data, if there is a cluster already: a master whose disk was lost must join them. To begin a cluster
// with the others that lost theirs would make a second, empty one.
func (c Config) members() ([]host, error) {
	first, err := membership.ParseInitialCluster(c.initialCluster(), ClusterToken)
	if err != nil {
		return nil, err
	}
	var original, recovered []host
	for _, m := range c.masters() {
		cluster, err := etcd.ClusterOf(filepath.Join(m.dataDir(), "store"))
		switch {
		case err != nil:
			return nil, fmt.Errorf("%s: %w", m.name, err)
		case cluster == membership.ClusterID(first):
			original = append(original, m)
		case cluster != 0: // `xebec store recover` made it
			recovered = append(recovered, m)
		}
	}
	switch {
	case len(recovered) > 0:
		return recovered, nil
	case len(original) > c.Masters/2:
		return original, nil
	}
	return nil, nil // it has never been up: who has data waits for the others
}

func peerURLs(masters []host) []string {
	var urls []string
	for _, m := range masters {
		urls = append(urls, fmt.Sprintf("https://%s:%d", m.address, peerPort))
	}
	return urls
}

// HealthCheck returns a function that asks a master (host:port) whether it is ready. The file has the certificate of the masters' authority.
func HealthCheck(caFile string) (func(ctx context.Context, master string) error, error) {
	pool, err := pki.ReadPool(caFile)
	if err != nil {
		return nil, err
	}
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool, ServerName: identity.APIServerName, MinVersion: tls.VersionTLS12}}}
	return func(ctx context.Context, master string) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+master+"/readyz", nil)
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		answer, err := io.ReadAll(io.LimitReader(resp.Body, 1024))
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", resp.Status, strings.TrimSpace(string(answer)))
		}
		return err
	}, nil
}

// balancerDir keeps the process that leads this host to the masters; it needs no machine of its own.
func (c Config) balancerDir() string { return filepath.Join(c.Dir, "balancer") }

// startBalancer gives this host an address of the API that outlives any single master.
func startBalancer(ctx context.Context, c Config) error {
	if _, alive, err := machine.Find(c.balancerDir()); alive || err != nil {
		return err
	}
	if err := os.MkdirAll(c.balancerDir(), 0o755); err != nil {
		return err
	}
	logName := filepath.Join(c.balancerDir(), machine.LogFile)
	log, err := os.OpenFile(logName, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(c.program(), "balancer", "--listen", c.gateway().api(),
		"--masters", strings.Join(c.apiAddresses(), ","), "--certificate-authority", filepath.Join(c.pkiDir(), "ca.crt"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	if _, err := machine.Record(c.balancerDir(), cmd.Process.Pid); err != nil {
		return err
	}
	check, err := HealthCheck(filepath.Join(c.pkiDir(), "ca.crt"))
	if err != nil {
		return err
	}
	return poll(ctx, readyLimit, func() error {
		select {
		case err := <-ended:
			ended <- err
			return fmt.Errorf("it ended (its log: %s): %w", logName, errors.Join(err, errors.New("no reason given")))
		default:
			return check(ctx, c.gateway().api())
		}
	})
}

// startNodes starts every node and waits until the cluster calls them ready.
func startNodes(ctx context.Context, c Config) error {
	runtime, err := c.runtime()
	if err != nil {
		return err
	}
	for _, n := range c.nodes() {
		err := c.start(n, append([]string{"node",
			"--name", n.name, "--data-dir", n.dataDir(), "--cert-dir", n.certDir(),
			"--node-ip", n.address.String(), "--masters", strings.Join(c.apiAddresses(), ","),
			"--cluster-cidr", PodRange.String(), "--service-cluster-ip-range", ServiceRange.String(),
			"--runtime-dir", runtime, "--sandboxed", "--cgroup-parent", c.cgroup(), "--cluster-dns", dnsAddress.String(), "--cluster-domain", clusterDomain},
			c.Registries.nodeFlags()...)...)
		if err != nil {
			return err
		}
	}
	k, err := c.client()
	if err != nil {
		return err
	}
	for _, n := range c.nodes() {
		if err := poll(ctx, readyLimit, func() error { return nodeReady(ctx, k, n.name) }); err != nil {
			return fmt.Errorf("%s is not ready: %w%s", n.name, err, lastWords(n))
		}
	}
	return nil
}

// lastWords is the end of a machine's log, where the reason of a failure stands.
func lastWords(h host) string {
	const most = 1000
	name := filepath.Join(h.dir, machine.LogFile)
	text, err := os.ReadFile(name)
	if err != nil {
		return ""
	}
	text = bytes.TrimSpace(text[max(0, len(text)-most):])
	lines := bytes.Split(text, []byte("\n"))
	return fmt.Sprintf("\nits log, %s, ends:\n  %s", name, bytes.Join(lines[max(0, len(lines)-4):], []byte("\n  ")))
}

func nodeReady(ctx context.Context, k kubernetes.Interface, name string) error {
	node, err := k.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return err
	}
	for _, condition := range node.Status.Conditions {
		if condition.Type != corev1.NodeReady {
			continue
		}
		if condition.Status == corev1.ConditionTrue {
			return nil
		}
		return fmt.Errorf("%s: %s", condition.Reason, condition.Message)
	}
	return errors.New("it has not reported yet")
}

// Runtime is the container runtime of a node, and where it serves.
type Runtime struct{ Node, Socket string }

// Runtimes returns those of all nodes.
func Runtimes(c Config) []Runtime {
	var list []Runtime
	for _, n := range c.nodes() {
		list = append(list, Runtime{n.name, filepath.Join(n.dataDir(), "containerd", "containerd.sock")})
	}
	return list
}
