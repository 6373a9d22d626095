package dns

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/network/dns/internal/corefile"
)

// stateDir is in the pod's shared memory, which is writable and outlives a container. An emptyDir
// volume would make `kubectl drain` refuse the pod.
const stateDir = "/dev/shm/xebec-dns"

var filesDir = filepath.Join(stateDir, "files")

// settings are the part of the configuration that changes while the server runs.
type settings struct {
	clusterSet bool
	custom     *custom // nil until the ConfigMap was read
}

// server runs CoreDNS with changing settings.
type server struct {
	Config
	syncTimeout time.Duration
	running     atomic.Pointer[generation] // nil before the first start

	mu       sync.Mutex // held during a change
	settings settings
}

// change applies a change to the settings. If it fails, the server goes on as before.
func (s *server) change(edit func(*settings)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, previous := s.settings, s.running.Load()
	edit(&next)
	in := corefile.Input{BuiltIn: s.corefile(next.clusterSet), Domain: s.Domain, Dir: filesDir, Append: checkPlugin, SyncTimeout: s.syncTimeout}
	if next.custom != nil {
		in.Keys, in.Omit = next.custom.keys(), next.custom.Omit
	}
	file, err := corefile.Merge(in)
	if err != nil {
		return err
	}
	if previous == nil || previous.Text != file.Text {
		defer s.removeUnusedFiles()
		for path, text := range file.Files {
			if err := writeFile(path, []byte(text)); err != nil {
				return err
			}
		}
		g := &generation{Corefile: file, domain: s.Domain, previous: previous}
		if err := g.start(); err != nil {
			return err
		}
		s.running.Store(g)
	}
	s.settings = next
	return nil
}

func writeFile(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return disk.ReplaceFile(path, content, 0o600)
}

func (s *server) removeUnusedFiles() {
	paths, _ := filepath.Glob(filepath.Join(filesDir, "*", "*")) // The pattern is well-formed.
	for _, path := range paths {
		if g := s.running.Load(); g != nil {
			if _, used := g.Files[path]; used {
				continue
			}
		}
		if err := os.Remove(path); err != nil {
			slog.Warn("DNS cannot remove an unused file", "err", err)
		}
		_ = os.Remove(filepath.Dir(path)) // It stays if another key has the same content.
	}
}

func (s *server) stop() error {
	g := s.running.Load()
	if g == nil {
		return nil
	}
	return errors.Join(append(g.instance.ShutdownCallbacks(), g.instance.Stop())...)
}
