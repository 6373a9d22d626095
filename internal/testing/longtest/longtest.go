// Package longtest marks the tests that `make test` leaves to `make qualify`.
package longtest

import "testing"

// Mark skips the test under -short, which `make test` passes unless LONG=1 is given.
//
// The behaviour must also have a quick test. List both in docs/develop/testing.md.
func Mark(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long: run `make test LONG=1`")
	}
}
