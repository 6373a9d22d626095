package stats

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/listeners"
)

const (
	maxSockets = 4000 // read from each table
	// The states in /proc/net.
	listening, unconnected = "0A", "07"
)

// Listeners returns the sockets in the network namespace of a running container.
func (c *Collector) Listeners(pod *corev1.Pod, containerID string) ([]listeners.Socket, error) {
	path := c.Cgroups.ContainerPath(pod, containerID)
	if path == "" {
		return nil, errors.New("the container has no process")
	}
	pid := c.Cgroups.Tree.Process(path)
	if err := checkOwnNetwork(pid); err != nil {
		return nil, err
	}
	return listenersOf(pid)
}

// checkOwnNetwork keeps the host's sockets from those who may read a pod's log. A runtime's helper may
// be in the host's namespace also for a pod without hostNetwork.
func checkOwnNetwork(pid int) error {
	own, err1 := os.Stat(fmt.Sprintf("/proc/%d/net/dev", pid))
	host, err2 := os.Stat("/proc/thread-self/net/dev")
	if err := errors.Join(err1, err2); err != nil || !os.SameFile(own, host) {
		return err
	}
	return errors.New("the container's process is in the host's network")
}

func listenersOf(pid int) (sockets []listeners.Socket, _ error) {
	// A kernel may lack the IPv6 tables. They come first, so that a process that has ended is an error.
	for _, table := range []string{"tcp6", "udp6", "tcp", "udp"} {
		found, err := readSockets(fmt.Sprintf("/proc/%d/net/%s", pid, table), corev1.Protocol(strings.ToUpper(table[:3])))
		if err != nil && !(errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(table, "6")) {
			return nil, err
		}
		slices.SortFunc(found, func(a, b listeners.Socket) int { return a.Address.Compare(b.Address) })
		sockets = append(sockets, slices.Compact(found)...)
	}
	return sockets, nil
}

// readSockets does not use package procfs, which would load every connection of a busy server.
func readSockets(path string, protocol corev1.Protocol) (sockets []listeners.Socket, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Scan() // the header
	for n := 0; lines.Scan(); n++ {
		switch fields := strings.Fields(lines.Text()); {
		case n == maxSockets:
			return nil, fmt.Errorf("the pod has more than %d %s sockets", maxSockets, protocol)
		case len(fields) < 4:
		case protocol == corev1.ProtocolTCP && fields[3] != listening:
			return sockets, nil // The kernel lists the listening ones first.
		case protocol == corev1.ProtocolTCP || fields[3] == unconnected:
			sockets = append(sockets, listeners.Socket{Protocol: protocol, Address: socketAddress(fields[1])})
		}
	}
	return sockets, lines.Err()
}

// socketAddress decodes 0100007F:1F90. The address is printed as words in the host's byte order.
func socketAddress(text string) netip.AddrPort {
	words, hexPort, _ := strings.Cut(text, ":")
	var raw []byte
	for ; len(words) >= 8; words = words[8:] {
		word, _ := strconv.ParseUint(words[:8], 16, 32)
		raw = binary.NativeEndian.AppendUint32(raw, uint32(word))
	}
	address, _ := netip.AddrFromSlice(raw)
	port, _ := strconv.ParseUint(hexPort, 16, 16)
	return netip.AddrPortFrom(address.Unmap(), uint16(port))
}
