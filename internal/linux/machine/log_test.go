package machine

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRotateLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), LogFile)
	out, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	for _, line := range []string{"first line\n", "one\n", "two\n", "three\n", "four\n"} {
		if _, err := out.WriteString(line); err != nil {
			t.Fatal(err)
		}
		if err := rotateLog(out, 10); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{path: "four\n", path + ".1": "one\ntwo\nthree\n"} {
		if got, err := os.ReadFile(name); string(got) != want {
			t.Errorf("%s has %q (%v), want %q", name, got, err, want)
		}
	}
}
