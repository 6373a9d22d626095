package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
)

func TestReplaceFile(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte("old"), 0o640); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name+".new", []byte("left by a crash"), 0o666); err != nil {
		t.Fatal(err)
	}
	if err := ReplaceFile(name, []byte("new"), 0o604); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != "new" {
		t.Errorf("content %q, %v", got, err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("want the permissions that both modes have, got %v, %v", info.Mode(), err)
	}
	if entries, err := os.ReadDir(filepath.Dir(name)); err != nil || len(entries) != 1 {
		t.Errorf("directory holds %v, %v", entries, err)
	}
}

func TestLockDirSerializesWriters(t *testing.T) {
	const writers = 8
	dir := t.TempDir()
	name := filepath.Join(dir, "counter")
	var group sync.WaitGroup
	for range writers {
		group.Go(func() {
			unlock, err := LockDir(dir)
			if err != nil {
				t.Error(err)
				return
			}
			defer unlock()
			text, _ := os.ReadFile(name) // missing at first
			n, _ := strconv.Atoi(string(text))
			if err := ReplaceFile(name, []byte(strconv.Itoa(n+1)), 0o600); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	if got, err := os.ReadFile(name); err != nil || string(got) != strconv.Itoa(writers) {
		t.Errorf("counter is %q, %v, want %d", got, err, writers)
	}
}

func TestFailedReplaceChangesNothing(t *testing.T) {
	name, full := filepath.Join(t.TempDir(), "file"), errors.New("disk full")
	if err := os.WriteFile(name, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := Replace(name, name+"*", 0o600, func(f *os.File) error {
		_, err := f.WriteString("half")
		return errors.Join(err, full)
	})
	content, _ := os.ReadFile(name)
	if files, _ := filepath.Glob(name + "*"); !errors.Is(err, full) || string(content) != "old" || len(files) != 1 {
		t.Errorf("got %v, the content %q and the files %v", err, content, files)
	}
}
