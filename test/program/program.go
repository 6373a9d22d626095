// Package program gives tests the xebec program to run as users do.
package program

import (
	"os"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/buildtest"
)

// Variable names the program that is tested. `make test` sets it to what it has built.
const Variable = "XEBEC_PROGRAM"

// Xebec returns the path of the program, which it builds where the variable does not name one.
func Xebec(t testing.TB) string {
	t.Helper()
	if path := os.Getenv(Variable); path != "" {
		// `go test` notes the files that a test looks at, so this also voids its cached result when
		// the program changes.
		if _, err := os.Stat(path); err != nil {
			t.Fatalf("%s: %v; run `make build`", Variable, err)
		}
		return path
	}
	return buildtest.Program(t, ".", "xebec", "github.com/xebec-io/xebec/cmd/xebec")
}
