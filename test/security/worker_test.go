// Package security tests the trust boundaries of docs/security.md on a real cluster.
package security

import (
	"testing"

	"github.com/xebec-io/xebec/test/internal/uptest"
	"github.com/xebec-io/xebec/test/internal/workertest"
)

func TestWorker(t *testing.T) {
	c := uptest.Start(t, "--masters=1")
	workertest.Use(c, c.Xebec).Check()
}
