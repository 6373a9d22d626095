package resolvconf

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFind(t *testing.T) {
	const stub, real = "nameserver 127.0.0.53\nnameserver ::1\n", "# comment\nnameserver 192.0.2.1\n"
	for _, tc := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"real servers", map[string]string{"etc": real, "resolved": real}, "etc"},
		{"a stub resolver", map[string]string{"etc": stub, "resolved": real}, "resolved"},
		{"a stub beside a real server", map[string]string{"etc": stub + real, "resolved": real}, "etc"},
		{"a stub without upstream", map[string]string{"etc": stub, "resolved": "search .\n"}, "etc"},
		{"only the second file", map[string]string{"resolved": real}, "resolved"},
		{"no file", nil, "etc"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range tc.files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			got := find([]string{filepath.Join(dir, "etc"), filepath.Join(dir, "resolved")})
			if filepath.Base(got) != tc.want {
				t.Errorf("found %s, want %s", got, tc.want)
			}
		})
	}
}
