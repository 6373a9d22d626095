// Package security tests the trust boundaries of docs/security.md on a real cluster.
package security

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/xebec-io/xebec/test/internal/uptest"
	"github.com/xebec-io/xebec/test/internal/workertest"
)

func TestWorker(t *testing.T) {
	c := uptest.Start(t, "--masters=1")
	t.Run("user", func(t *testing.T) { testUser(c.In(t)) })
	workertest.Use(c, c.Xebec).Check()
}

func testUser(c *uptest.Cluster) {
	file := filepath.Join(c.TempDir(), "anna.conf")
	if err := os.WriteFile(file, []byte(c.Run("user", "add", "anna", "--role=view", "--ttl=2d", "--kubeconfig", c.Kubeconfig)), 0o600); err != nil {
		c.Fatal(err)
	}
	gets := func(resource, want string) {
		c.Eventually("anna gets "+resource, func() error {
			if out, _ := exec.Command(c.Xebec, "kubectl", "--kubeconfig", file, "get", "--raw", "/api/v1/"+resource).CombinedOutput(); !bytes.Contains(out, []byte(want)) {
				return fmt.Errorf("%.200s", out)
			}
			return nil
		})
	}
	gets("pods", "coredns")
	gets("secrets", "Forbidden")
	for flag, want := range map[string]string{"--namespace=": "is empty", "--server=https://api/v1": "HOST:PORT", "--kubeconfig=" + file: "cannot get path"} {
		if out, err := exec.Command(c.Xebec, "user", "add", "ben", "--role=view", "--kubeconfig", c.Kubeconfig, flag).CombinedOutput(); err == nil || !bytes.Contains(out, []byte(want)) {
			c.Errorf("%s: got %.200s", flag, out)
		}
	}
	c.Run("user", "revoke", "anna", "--kubeconfig", c.Kubeconfig)
	gets("pods", "Unauthorized")
}
