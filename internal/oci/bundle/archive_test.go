package bundle

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func folder(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range Programs {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!"+name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func packed(t *testing.T) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := Pack(&b, folder(t)); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestConcurrentStartsGetOneCompleteFolder(t *testing.T) {
	data, archive := t.TempDir(), packed(t)
	dirs := make([]string, 8)
	var wg sync.WaitGroup
	for i := range dirs {
		wg.Go(func() {
			dir, err := unpack(bytes.NewReader(archive), data)
			if err != nil {
				t.Error(err)
			}
			dirs[i] = dir
		})
	}
	wg.Wait()
	for _, dir := range dirs {
		if dir != dirs[0] {
			t.Fatalf("two folders: %s and %s", dir, dirs[0])
		}
	}
	if err := complete(dirs[0]); err != nil {
		t.Fatal(err)
	}
}

func TestDamagedProgramIsReplaced(t *testing.T) {
	data, archive := t.TempDir(), packed(t)
	dir, err := unpack(bytes.NewReader(archive), data)
	if err != nil {
		t.Fatal(err)
	}
	runc := filepath.Join(dir, "runc")
	if err := os.WriteFile(runc, []byte("damaged"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := unpack(bytes.NewReader(archive), data); err != nil {
		t.Fatal(err)
	}
	if got, _ := os.ReadFile(runc); string(got) != "#!runc" {
		t.Fatalf("runc is %q after the second start", got)
	}
}

func TestDamagedArchiveIsRefused(t *testing.T) {
	archive := packed(t)
	for _, damaged := range [][]byte{nil, archive[:len(archive)/2], bytes.Repeat([]byte("x"), 100)} {
		if dir, err := unpack(bytes.NewReader(damaged), t.TempDir()); err == nil {
			t.Errorf("an archive of %d damaged bytes was unpacked to %s", len(damaged), dir)
		}
	}
}

func TestIncompleteFolderNamesWhatIsMissing(t *testing.T) {
	dir := folder(t)
	if err := os.Remove(filepath.Join(dir, "runc")); err != nil {
		t.Fatal(err)
	}
	if _, err := Find(dir, t.TempDir()); err == nil || !strings.Contains(err.Error(), "runc") {
		t.Fatalf("Find: %v, want an error that names runc", err)
	}
}
