package diskspace

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/xebec-io/xebec/internal/testing/disktest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

func TestFullDiskNamesWhatFillsIt(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	disk := disktest.Mount(t)
	for size, left := range map[int]string{1 << 20: "0 B of 100 MiB left", 0: "0 inodes of 2000 inodes left"} {
		if d, err := Of(string(disk)); err != nil || d.Full() {
			t.Fatalf("an empty disk: %v, %v", d, err)
		}
		disk.Fill(t, size)
		d, _ := Of(string(disk))
		largest := d.Largest(t.Context(), MountPoint(disk.Filler()+"/missing"))
		if !d.Full() || d.String() != left || !strings.HasPrefix(largest, strconv.Quote(disk.Filler())) || strings.Contains(largest, ",") {
			t.Errorf("want %s; got %v, largest: %s", left, d, largest)
		}
		disk.Free(t)
	}
}

func TestWritesDrawOnTheReserve(t *testing.T) {
	if !namespacetest.Isolate(t) {
		return
	}
	disk := disktest.Mount(t)
	OpenReserve(string(disk)).Refill()
	disk.Fill(t, 1<<20)
	disk.Fill(t, 0)
	r, name, content := OpenReserve(string(disk)), string(disk)+"/file", make([]byte, 3<<20)
	rand.Read(content)
	f, err := r.FS().Create(name, "")
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Write(content)
	if got, _ := os.ReadFile(name); err != nil || !bytes.Equal(got, content) || !r.Low() {
		t.Fatalf("wrote %d bytes with %d pieces left: %v", len(got), r.count(), err)
	}
	if _, err := f.WriteAt(content, 3<<20); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write beyond the reserve: %v", err)
	}
	if err := errors.Join(f.Close(), r.FS().Remove(name)); err != nil || r.Low() {
		t.Errorf("%d pieces after the removal: %v", r.count(), err)
	}
}
