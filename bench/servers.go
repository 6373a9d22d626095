package bench

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Servers are processes that are measured together, whatever their protocol. Package bench/api uses
// them instead of a [Cluster].
type Servers struct{ cluster Cluster }

// OpenServers creates a directory for the servers' data and logs below parent, which must be on a
// disk.
func OpenServers(parent string) (*Servers, error) {
	if err := onDisk(parent); err != nil {
		return nil, err
	}
	folder, err := os.MkdirTemp(parent, "xebec-bench-")
	if err != nil {
		return nil, err
	}
	return &Servers{Cluster{folder: folder}}, nil
}

// Folder returns the directory for the servers' data.
func (s *Servers) Folder() string { return s.cluster.folder }

// Addresses reserves n loopback addresses for the servers, until Close.
func (s *Servers) Addresses(n int) ([]string, error) { return s.cluster.reserve(n) }

// Start adds a process. It does not wait for it to be ready.
func (s *Servers) Start(name string, command []string) error {
	m := &member{name: name, command: command}
	if err := s.cluster.launch(m); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	s.cluster.members = append(s.cluster.members, m)
	return nil
}

// Ended returns the last output of a process that exited unexpectedly, or nil if all are running.
func (s *Servers) Ended() error {
	for _, m := range s.cluster.members {
		select {
		case <-m.ended:
			return s.cluster.explain(m, fmt.Errorf("ended (%v)", m.process.ProcessState))
		default:
		}
	}
	return nil
}

// Measure runs a load and returns a sample with the clients' results and the servers' resource
// usage. The caller names the sample.
func (s *Servers) Measure(load func() (Outcome, error)) (Sample, error) {
	sample := Sample{Time: time.Now().UTC().Truncate(time.Second), Machine: machine()}
	err := sample.take(&s.cluster, load)
	return sample, err
}

// Kill ends all processes at once, as a crash would. Their data stays.
func (s *Servers) Kill() { s.KillPrefix("") }

// KillPrefix is Kill for the processes whose names begin with prefix.
func (s *Servers) KillPrefix(prefix string) {
	s.cluster.members = slices.DeleteFunc(s.cluster.members, func(m *member) bool {
		if strings.HasPrefix(m.name, prefix) {
			m.end(context.Background(), syscall.SIGKILL) // fails only if it has ended
		}
		return strings.HasPrefix(m.name, prefix)
	})
}

// Signal sends a signal to the processes whose names begin with prefix.
func (s *Servers) Signal(prefix string, signal syscall.Signal) error {
	for _, m := range s.cluster.members {
		if strings.HasPrefix(m.name, prefix) {
			if err := m.process.Process.Signal(signal); err != nil {
				return err
			}
		}
	}
	return nil
}

// Output returns what the processes whose names begin with prefix have printed.
func (s *Servers) Output(prefix string) string {
	var all strings.Builder
	for _, m := range s.cluster.members {
		if strings.HasPrefix(m.name, prefix) {
			text, _ := os.ReadFile(s.cluster.logOf(m)) // unreadable is as good as empty
			all.Write(text)
		}
	}
	return all.String()
}

// Close ends the processes and removes their data.
func (s *Servers) Close() error {
	s.Kill()
	return s.cluster.Close()
}
