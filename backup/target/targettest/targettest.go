// Package targettest runs storage for backups within a test.
package targettest

import (
	"bufio"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/buildtest"
)

// Bucket runs a small S3 server until the test ends, and returns the place in it for target.Open.
// It sets the environment's credentials, so the test cannot be parallel. The go.mod in peer pins
// the server.
func Bucket(t *testing.T) string {
	t.Helper()
	here, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/xebec-io/xebec/backup/target/targettest").Output()
	if err != nil {
		t.Fatalf("find the server's module: %v", err)
	}
	program := buildtest.Program(t, filepath.Join(strings.TrimSpace(string(here)), "peer"), "s3", "github.com/johannesboyne/gofakes3/cmd/gofakes3")
	server := exec.Command(program, "-backend", "memory", "-host", "127.0.0.1:0", "-initialbucket", "backups")
	log, err := server.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	port := ""
	for lines := bufio.NewScanner(log); port == "" && lines.Scan(); {
		_, port, _ = strings.Cut(lines.Text(), "using port: ")
	}
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		_, _ = io.Copy(io.Discard, log)
	}()
	t.Cleanup(func() {
		_ = server.Process.Kill()
		<-drained
		_ = server.Wait()
	})
	t.Setenv("AWS_ACCESS_KEY_ID", "somebody")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	return "s3://backups/some/prefix?insecure=true&region=here&endpoint=127.0.0.1:" + port
}
