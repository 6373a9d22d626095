package apiserver

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	mathrand "math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// start runs a program until the test ends. Its output is shown if the test fails.
func start(t *testing.T, program string, args ...string) *exec.Cmd {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		log.Close()
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("the last words of %s %s:\n%s", filepath.Base(program), args[0], text[max(len(text)-8<<10, 0):])
		}
	})
	return cmd
}

// freeAddresses finds unused loopback addresses, all with the same port.
func freeAddresses(t *testing.T, n int) []string {
	t.Helper()
	for range 100 {
		network := fmt.Sprintf("127.%d.%d", 1+mathrand.IntN(254), mathrand.IntN(255))
		port, free := 10_000+mathrand.IntN(20_000), []string(nil)
		for i := range n {
			address := fmt.Sprintf("%s.%d:%d", network, i+1, port)
			if l, err := net.Listen("tcp", address); err == nil {
				l.Close()
				free = append(free, address)
			}
		}
		if len(free) == n {
			return free
		}
	}
	t.Fatal("no free addresses on the loopback device")
	return nil
}

// store is a running cluster of `xebec store` or etcd.
type store struct {
	clients []string // addresses
	members []*exec.Cmd
}

func startStore(t *testing.T, args ...string) *store {
	t.Helper()
	program := os.Getenv("XEBEC_PROGRAM")
	if program == "" {
		t.Fatal("XEBEC_PROGRAM must name the xebec to test")
	}
	return startCluster(t, program, append([]string{"store"}, args...)...)
}

func startCluster(t *testing.T, program string, args ...string) *store {
	t.Helper()
	peers, s := freeAddresses(t, 3), &store{clients: freeAddresses(t, 3)}
	var cluster []string
	for i, p := range peers {
		cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, p))
	}
	for i := range peers {
		s.members = append(s.members, start(t, program, append(args,
			"--name", fmt.Sprintf("m%d", i), "--data-dir", filepath.Join(t.TempDir(), "data"), "--initial-cluster", strings.Join(cluster, ","),
			"--listen-peer-urls", "http://"+peers[i], "--initial-advertise-peer-urls", "http://"+peers[i],
			"--listen-client-urls", "http://"+s.clients[i], "--advertise-client-urls", "http://"+s.clients[i])...))
	}
	return s
}

func (s *store) endpoints() string { return "http://" + strings.Join(s.clients, ",http://") }

func (s *store) killLeader(t *testing.T) {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: s.clients})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for ctx.Err() == nil {
		for i, address := range s.clients {
			if status, err := c.Status(ctx, address); err == nil && status.Leader == status.Header.MemberId {
				if err := s.members[i].Process.Kill(); err != nil {
					t.Fatal(err)
				}
				return
			}
		}
	}
	t.Fatal("the store has no leader")
}

var kubeAPIServer = flag.String("kube-apiserver", "kube-apiserver", "path of that program")

// startAPIServer runs a kube-apiserver and returns a client that may do everything.
func startAPIServer(t *testing.T, endpoints string) *kubernetes.Clientset {
	t.Helper()
	dir := t.TempDir()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	accounts, tokens := filepath.Join(dir, "accounts.key"), filepath.Join(dir, "tokens.csv")
	for path, content := range map[string][]byte{
		accounts: pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
		tokens:   []byte("token,admin,admin,system:masters\n"),
	} {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	address := freeAddresses(t, 1)[0]
	host, port, _ := net.SplitHostPort(address)
	start(t, *kubeAPIServer,
		"--etcd-servers="+endpoints, "--bind-address="+host, "--secure-port="+port, "--cert-dir="+dir, "--endpoint-reconciler-type=none", // nobody reaches it by a service
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+accounts, "--service-account-signing-key-file="+accounts,
		"--token-auth-file="+tokens, "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/16")

	config := &rest.Config{Host: "https://" + address, BearerToken: "token", TLSClientConfig: rest.TLSClientConfig{Insecure: true}, QPS: -1}
	config.ContentType = "application/vnd.kubernetes.protobuf"
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the kube-apiserver is ready", func() bool {
		_, err := client.RESTClient().Get().AbsPath("/readyz").DoRaw(t.Context())
		return err == nil
	})
	eventually(t, "the namespace exists", func() bool {
		_, err := client.CoreV1().Namespaces().Get(t.Context(), namespace, metav1.GetOptions{})
		return err == nil
	})
	return client
}
