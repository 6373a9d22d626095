//go:build linux && !client

package bundle

import (
	"archive/tar"
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"
)

const (
	sumsName = "SHA256SUMS"
	// A program is far smaller; the bound keeps a broken archive from filling the disk.
	maxProgramBytes = 1 << 30
	maxSumsBytes    = 1 << 16
)

// Pack writes the archive of the programs in dir.
func Pack(w io.Writer, dir string) error {
	if err := complete(dir); err != nil {
		return err
	}
	var sums bytes.Buffer
	for _, name := range Programs {
		sum, err := fileSum(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%s  %s\n", sum, name)
	}

	z, err := zstd.NewWriter(w, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(32<<20))
	if err != nil {
		return err
	}
	t := tar.NewWriter(z)
	if err := t.WriteHeader(&tar.Header{Name: sumsName, Mode: 0o644, Size: int64(sums.Len())}); err != nil {
		return err
	}
	if _, err := t.Write(sums.Bytes()); err != nil {
		return err
	}
	for _, name := range Programs {
		if err := packFile(t, dir, name); err != nil {
			return fmt.Errorf("pack %s: %w", name, err)
		}
	}
	return errors.Join(t.Close(), z.Close())
}

func packFile(t *tar.Writer, dir, name string) error {
	f, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := t.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: info.Size()}); err != nil {
		return err
	}
	_, err = io.Copy(t, f)
	return err
}

// unpack extracts the programs into a directory below dataDir that is named by their hashes, so
// that a new version never overwrites running programs. A lock file serializes callers. A crash
// leaves a temporary directory, which the next call removes.
func unpack(r io.Reader, dataDir string) (string, error) {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(64<<20))
	if err != nil {
		return "", err
	}
	defer z.Close()
	t := tar.NewReader(z)
	sums, err := readSums(t)
	if err != nil {
		return "", fmt.Errorf("read the packed container runtime: %w", err)
	}

	base := filepath.Join(dataDir, "runtime")
	if err := os.MkdirAll(base, 0o755); err != nil {
		return "", err
	}
	unlock, err := lock(filepath.Join(base, ".lock"))
	if err != nil {
		return "", err
	}
	defer unlock()

	dir := filepath.Join(base, sums.name())
	if sums.check(dir) == nil {
		return dir, nil
	}
	temp := dir + ".new"
	if err := errors.Join(os.RemoveAll(temp), os.Mkdir(temp, 0o755)); err != nil {
		return "", err
	}
	if err := unpackFiles(t, temp); err != nil {
		return "", fmt.Errorf("unpack the container runtime: %w", err)
	}
	if err := sums.check(temp); err != nil {
		return "", fmt.Errorf("unpack the container runtime: %w", err)
	}
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	return dir, os.Rename(temp, dir)
}

func unpackFiles(t *tar.Reader, dir string) error {
	for {
		h, err := t.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if h.Name != filepath.Base(h.Name) || h.Size > maxProgramBytes {
			return fmt.Errorf("unexpected file %q of %d bytes", h.Name, h.Size)
		}
		f, err := os.OpenFile(filepath.Join(dir, h.Name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
		if err != nil {
			return err
		}
		_, err = io.Copy(f, t)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
}

// sums maps a program's name to the hash of its content, as listed in SHA256SUMS.
type sums struct {
	text  string
	files map[string]string
}

func readSums(t *tar.Reader) (sums, error) {
	h, err := t.Next()
	if err != nil {
		return sums{}, err
	}
	if h.Name != sumsName || h.Size > maxSumsBytes {
		return sums{}, fmt.Errorf("the first file is %q, not %s", h.Name, sumsName)
	}
	text, err := io.ReadAll(t)
	if err != nil {
		return sums{}, err
	}
	s := sums{text: string(text), files: map[string]string{}}
	for lines := bufio.NewScanner(bytes.NewReader(text)); lines.Scan(); {
		sum, name, ok := strings.Cut(lines.Text(), "  ")
		if !ok {
			return sums{}, fmt.Errorf("%s: unexpected line %q", sumsName, lines.Text())
		}
		s.files[name] = sum
	}
	for _, name := range Programs {
		if s.files[name] == "" {
			return sums{}, fmt.Errorf("%s does not name %s", sumsName, name)
		}
	}
	return s, nil
}

func (s sums) name() string {
	sum := sha256.Sum256([]byte(s.text))
	return hex.EncodeToString(sum[:8])
}

func (s sums) check(dir string) error {
	for name, want := range s.files {
		got, err := fileSum(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		if got != want {
			return fmt.Errorf("%s: content has hash %s, want %s", name, got, want)
		}
	}
	return complete(dir)
}

func fileSum(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// lock waits for the file's lock. The kernel gives it back when the holder dies.
func lock(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX)
		if err != unix.EINTR {
			break
		}
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return func() { f.Close() }, nil
}

// Find returns the directory with the runtime's programs. A non-empty override is used as it is.
// Otherwise the embedded runtime is unpacked below dataDir on first use.
func Find(override, dataDir string) (string, error) {
	if override != "" {
		return override, complete(override)
	}
	if archive != "" {
		return unpack(strings.NewReader(archive), dataDir)
	}
	exe, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find the container runtime: %w", err)
	}
	return Near(exe)
}
