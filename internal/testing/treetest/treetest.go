// Package treetest changes and compares directory trees. It shares no code with package tree.
package treetest

import (
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Noise returns incompressible bytes that depend only on the seed.
func Noise(seed uint64, size int) []byte {
	var key [32]byte
	copy(key[:], fmt.Sprint(seed))
	data := make([]byte, size)
	_, _ = rand.NewChaCha8(key).Read(data) // It cannot fail.
	return data
}

// Change tries some random changes of all kinds. Few names are used, so that files often change their
// type, and many attempts fail.
func Change(random *rand.Rand, root string, attempts int) {
	names := []string{"a", "a.b", "-", "\xff\n"}
	pick := func() string {
		path := root
		for range 1 + random.IntN(3) {
			path += "/" + names[random.IntN(len(names))]
		}
		return path
	}
	size := func() int64 { return random.Int64N([]int64{100, 30 << 10, 3 << 20}[random.IntN(3)]) }
	write := func(path string, data []byte) error {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0o644)
		if err == nil {
			defer f.Close()
			_, err = f.WriteAt(data, size())
		}
		return err
	}
	changes := []func(string) error{
		func(p string) error {
			if _, err := os.Lstat(p); err != nil { // RemoveAll would open the parent, which may be a pipe.
				return err
			}
			return os.RemoveAll(p)
		},
		func(p string) error { return os.MkdirAll(p, 0o755) },
		func(p string) error { return write(p, Noise(random.Uint64(), int(size()/8))) },
		func(p string) error { return write(p, Noise(random.Uint64(), 10)) },
		func(p string) error { return write(p, make([]byte, size())) },
		func(p string) error { return os.Truncate(p, size()) },
		func(p string) error { return os.Rename(p, pick()) },
		func(p string) error { return os.Link(p, pick()) },
		func(p string) error { return os.Symlink(fmt.Sprint("missing/", size()), p) },
		func(p string) error { return unix.Mkfifo(p, 0o600) },
		func(p string) error { return unix.Chmod(p, 0o700|random.Uint32N(0o10000)) },
		func(p string) error { return os.Lchown(p, random.IntN(3), random.IntN(3)) },
		func(p string) error { return os.Chtimes(p, time.Time{}, time.Unix(size()-100, size())) },
		func(p string) error { return unix.Lsetxattr(p, "user.x", Noise(random.Uint64(), random.IntN(3)), 0) },
		func(p string) error { return unix.Lremovexattr(p, "user.x") },
	}
	for range attempts {
		_ = changes[random.IntN(len(changes))](pick())
	}
}

// Describe returns a line for each file, with all that a copy must keep apart from holes.
func Describe(t testing.TB, root string) (lines []string) {
	t.Helper()
	firstNames := map[uint64]string{}
	err := filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		name, s := strings.TrimPrefix(path, root), info.Sys().(*syscall.Stat_t)
		if firstNames[s.Ino] == "" {
			firstNames[s.Ino] = name
		}
		var content []byte
		if info.Mode().IsRegular() {
			content, err = os.ReadFile(path)
		}
		target, _ := os.Readlink(path)
		value := make([]byte, 4)
		n, _ := unix.Lgetxattr(path, "user.x", value)
		lines = append(lines, fmt.Sprintf("%q = %q %v %d:%d %v %q attribute %d %x content %d %x",
			name, firstNames[s.Ino], info.Mode(), s.Uid, s.Gid, s.Mtim, target, n, value, len(content), crc32.ChecksumIEEE(content)))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

// Check ends the test unless a tree has a description.
func Check(t testing.TB, root string, want []string) {
	t.Helper()
	if got := Describe(t, root); !slices.Equal(got, want) {
		only := func(a, b []string) string {
			return strings.Join(slices.DeleteFunc(slices.Clone(a), func(line string) bool { return slices.Contains(b, line) }), "\n")
		}
		t.Fatalf("the copy has\n%s\nand should have\n%s", only(got, want), only(want, got))
	}
}
