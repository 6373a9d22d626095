// Package certificates tests renewal on a running cluster. The long form is `make test-certificates`.
package certificates

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var (
	lifetime = flag.Duration("lifetime", 30*time.Second, "lifetime of the certificates")
	duration = flag.Duration("duration", 35*time.Second, "duration of the load; longer than -lifetime")
	masters  = flag.Int("masters", 1, "number of masters")
)

type cluster struct {
	*uptest.Cluster
	admin []byte // admin.conf as it was when api was made
	api   *kubernetes.Clientset
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) run(args ...string) string {
	c.Helper()
	return c.Run(append(args, "--dir", c.Dir)...)
}

// client follows admin.conf, as a series of kubectl commands does.
func (c *cluster) client() *kubernetes.Clientset {
	text, err := os.ReadFile(filepath.Join(c.Dir, "admin.conf"))
	c.must(err)
	if !bytes.Equal(text, c.admin) {
		config, err := clientcmd.RESTConfigFromKubeConfig(text)
		c.must(err)
		config.QPS, config.Timeout = -1, time.Minute
		c.admin, c.api = text, kubernetes.NewForConfigOrDie(config)
	}
	return c.api
}

// round makes four requests: a write, a read of the node's status, one through to the kubelet, and
// a new connection to a master's store.
func (c *cluster) round(n int) error {
	ctx, api := c.Context(), c.client()
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "load"}, Data: map[string]string{"round": fmt.Sprint(n)}}
	_, writeErr := api.CoreV1().ConfigMaps("default").Update(ctx, object, metav1.UpdateOptions{})
	node, nodeErr := api.CoreV1().Nodes().Get(ctx, "node-1", metav1.GetOptions{})
	for _, condition := range node.Status.Conditions {
		if condition.Type == corev1.NodeReady && condition.Status != corev1.ConditionTrue {
			nodeErr = fmt.Errorf("the node is not ready: %s", condition.Message)
		}
	}
	_, kubeletErr := api.RESTClient().Get().AbsPath("/api/v1/nodes/node-1/proxy/healthz").DoRaw(ctx)
	return errors.Join(writeErr, nodeErr, kubeletErr, c.dialStore(11+n%*masters))
}

func (c *cluster) dialStore(host int) error {
	own, err := pki.ReadTLS(filepath.Join(c.Dir, "pki"), "store-client")
	c.must(err)
	pool, err := pki.ReadPool(filepath.Join(c.Dir, "pki", "store-ca.crt"))
	c.must(err)
	ctx, cancel := context.WithTimeout(c.Context(), time.Minute)
	defer cancel()
	// In TLS 1.2 the handshake also fails if the server rejects the client's certificate.
	dialer := tls.Dialer{Config: &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: pool, MaxVersion: tls.VersionTLS12}}
	conn, err := dialer.DialContext(ctx, "tcp", fmt.Sprint(c.Subnet.Host(byte(host)), ":2379"))
	if err != nil {
		return err
	}
	return conn.Close()
}

// logs returns the log of each host.
func (c *cluster) logs() map[string]string {
	files, err := filepath.Glob(filepath.Join(c.Dir, "*-[0-9]", machine.LogFile))
	c.must(err)
	logs := map[string]string{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		c.must(err)
		logs[filepath.Base(filepath.Dir(file))] = string(text)
	}
	return logs
}

// startTimes returns when the process of each host started, and checks that it has current metrics.
func (c *cluster) startTimes() (times []string) {
	c.client()
	for i := range *masters + 1 {
		config, err := clientcmd.RESTConfigFromKubeConfig(c.admin)
		c.must(err)
		path := "/api/v1/nodes/node-1/proxy/metrics"
		if i > 0 {
			config.Host, path = fmt.Sprint("https://", c.Subnet.Host(byte(10+i)), ":6443"), "/metrics"
		}
		text, err := kubernetes.NewForConfigOrDie(config).RESTClient().Get().AbsPath(path).DoRaw(c.Context())
		c.must(err)
		start := regexp.MustCompile(`(?m)^process_start_time_seconds .*`).Find(text)
		if start == nil || !bytes.Contains(text, []byte("\nxebec_certificate_expiration_timestamp_seconds{")) {
			c.Fatalf("%s%s lacks the start time or the certificates' expiry", config.Host, path)
		}
		times = append(times, string(start))
	}
	return times
}

func TestRenewalUnderLoad(t *testing.T) {
	c := &cluster{Cluster: uptest.Start(t, "--masters", fmt.Sprint(*masters), "--nodes", "1", "--certificate-lifetime", lifetime.String())}
	_, err := c.client().CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "load"}}, metav1.CreateOptions{})
	c.must(err)
	started, before := c.startTimes(), c.logs()

	rounds, pace := 0, time.Tick(100*time.Millisecond)
	for end := time.Now().Add(*duration); time.Now().Before(end); rounds++ {
		if err := c.round(rounds); err != nil {
			t.Fatalf("round %d: %v", rounds, err)
		}
		<-pace
	}
	t.Logf("%d requests in %s with certificates of %s, none failed", 4*rounds, *duration, *lifetime)

	if now := c.startTimes(); fmt.Sprint(now) != fmt.Sprint(started) {
		t.Errorf("a process restarted: %v, then %v", started, now)
	}
	trouble := regexp.MustCompile(`.*(credentials refused|Unauthorized|x509:|tls: |renewal failed|component failed).*`)
	for host, log := range c.logs() {
		log = strings.TrimPrefix(log, before[host])
		reloads := strings.Count(log, "certificate reloaded")
		t.Logf("%s reloaded %d certificates", host, reloads)
		if lines := trouble.FindAllString(log, 10); len(lines) > 0 || reloads == 0 {
			t.Errorf("%s reloaded nothing, or logged failures:\n%s", host, strings.Join(lines, "\n"))
		}
	}
	if list := c.run("certs"); !strings.Contains(list, "system:kube-proxy:node-1") || regexp.MustCompile(`ago\) +20`).MatchString(list) {
		t.Errorf("a certificate is missing or has expired:\n%s", list)
	}

	line := c.run("token", "create", "--master")
	token := regexp.MustCompile(`^xebec join \S+:6443 --token ([a-z0-9]{6})\.\S+ --master\n$`).FindStringSubmatch(line)
	if token == nil || !strings.Contains(c.run("token", "list"), token[1]) {
		t.Fatalf("token create printed %q, or token list does not show the token", line)
	}
	c.run("token", "revoke", token[1])
}
