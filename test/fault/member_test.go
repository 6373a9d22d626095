package fault

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// member is one `xebec store` process with its host and disk. It is restarted when it exits, as by
// a service manager.
type member struct {
	t       *testing.T
	host    *host
	program string
	args    []string
	disk    *disk
	log     string

	mu      sync.Mutex // guards the rest
	process *os.Process
	wanted  bool // it shall run
	offset  time.Duration
	ended   sync.WaitGroup
	starts  int
}

const (
	clientPort, peerPort = 2379, 2380
	restartPause         = 100 * time.Millisecond
)

func newMembers(t *testing.T, program string, n *network) []*member {
	t.Helper()
	var cluster []string
	for i, h := range n.hosts {
		cluster = append(cluster, fmt.Sprintf("m%d=%s", i, h.url(peerPort)))
	}
	members := make([]*member, len(n.hosts))
	for i, h := range n.hosts {
		m := &member{t: t, host: h, program: program, disk: newDisk(t), log: filepath.Join(t.TempDir(), "log")}
		m.args = []string{
			"store", "--name", fmt.Sprintf("m%d", i), "--data-dir", filepath.Join(m.disk.path, "data"),
			"--initial-cluster", strings.Join(cluster, ","),
			"--listen-peer-urls", h.url(peerPort), "--initial-advertise-peer-urls", h.url(peerPort),
			"--listen-client-urls", h.url(clientPort), "--advertise-client-urls", h.url(clientPort),
			"--snapshot-count", "500",
		}
		t.Cleanup(func() { m.end(unix.SIGKILL) })
		members[i] = m
	}
	return members
}

func (h *host) url(port int) string { return fmt.Sprintf("http://%s:%d", h.address, port) }

// start lets the process run until end.
func (m *member) start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.wanted {
		m.wanted = true
		m.ended.Go(m.supervise)
	}
}

// end sends the process a signal that ends it, and waits until it has.
func (m *member) end(signal syscall.Signal) {
	m.mu.Lock()
	m.wanted = false
	m.mu.Unlock()
	m.signal(unix.SIGCONT)
	m.signal(signal)
	m.ended.Wait()
}

func (m *member) signal(signal syscall.Signal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.process != nil {
		_ = m.process.Signal(signal) // it may have ended by itself
	}
}

func (m *member) supervise() {
	for {
		cmd, err := m.launch()
		if err != nil {
			m.t.Errorf("start %s: %v", m.program, err)
			return
		}
		if cmd == nil {
			return
		}
		_ = cmd.Wait() // the log says why it ended
		m.mu.Lock()
		m.process = nil
		m.mu.Unlock()
		time.Sleep(restartPause)
	}
}

// launch starts the process if it is wanted.
func (m *member) launch() (*exec.Cmd, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.wanted {
		return nil, nil
	}
	log, err := os.OpenFile(m.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd := exec.Command(os.Args[0], append([]string{inOtherTime, m.offset.String(), m.program}, m.args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	// The store ends with the test, whatever happens to that.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	if err := m.host.start(cmd); err != nil {
		return nil, err
	}
	m.process = cmd.Process
	m.starts++
	return cmd, nil
}

// complaints are lines of the log that no fault explains.
func (m *member) complaints() []string {
	content, err := os.ReadFile(m.log)
	if err != nil {
		return []string{err.Error()}
	}
	var found []string
	for line := range bytes.Lines(content) {
		if bytes.Contains(line, []byte("store: database failed")) && bytes.Contains(line, []byte("no space left on device")) {
			continue // there was none, and the process has to end
		}
		for _, sign := range []string{"panic:", "fatal error:", "raft panicked", "differs", "DATA RACE", "is corrupt", "is damaged", "lost data"} {
			if bytes.Contains(line, []byte(sign)) {
				found = append(found, string(line))
			}
		}
	}
	return found
}
