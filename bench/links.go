package bench

import (
	"context"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

// Links describes the connections between members. Clients always connect directly, without TLS.
type Links struct {
	TLS   bool          // mutual, as between masters
	Delay time.Duration // added in each direction
	Sync  time.Duration // added to every sync of their disks; needs strace
}

func (l Links) scheme() string {
	if l.TLS {
		return "https://"
	}
	return "http://"
}

// peerTLSFlags creates a certificate for all members in dir.
func peerTLSFlags(dir string) ([]string, error) {
	ca, err := pki.OpenAuthority(dir, "ca", time.Now())
	if err != nil {
		return nil, err
	}
	pair, err := ca.Issue(pki.Subject{User: "member", IPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now())
	if err != nil {
		return nil, err
	}
	return []string{
		"--peer-client-cert-auth", "--peer-trusted-ca-file", filepath.Join(dir, "ca.crt"),
		"--peer-cert-file", filepath.Join(dir, "peer.crt"), "--peer-key-file", filepath.Join(dir, "peer.key"),
	}, pair.Write(dir, "peer")
}

// relay forwards the connections at a new address to target, and delays their bytes. It runs in
// the benchmark's process, so its CPU time does not count for the servers.
//
// When generation changes, the open connections pass on nothing more, not even their end.
func relay(target string, delay time.Duration, generation *atomic.Int64) (address string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			born := generation.Load()
			wg.Go(func() { relayConnection(ctx, in, target, delay, func() bool { return generation.Load() != born }) })
		}
	})
	return l.Addr().String(), func() {
		l.Close()
		cancel()
		wg.Wait()
	}, nil
}

func relayConnection(ctx context.Context, in net.Conn, target string, delay time.Duration, dead func() bool) {
	defer in.Close()
	out, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	closeBoth := func() {
		in.Close()
		out.Close()
	}
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	var wg sync.WaitGroup
	for _, ends := range [][2]net.Conn{{in, out}, {out, in}} {
		wg.Go(func() { copyLate(ends[0], ends[1], delay, dead, closeBoth) })
	}
	wg.Wait()
}

// copyLate adds latency and keeps the throughput: later reads go on while earlier ones wait.
func copyLate(to, from net.Conn, delay time.Duration, dead func() bool, closeBoth func()) {
	type chunk struct {
		due  time.Time
		data []byte
	}
	inFlight := make(chan chunk, 1024)
	go func() {
		defer close(inFlight)
		for buffer := make([]byte, 64<<10); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- chunk{time.Now().Add(delay), append([]byte(nil), buffer[:n]...)}
		}
	}()
	for c := range inFlight {
		if dead() {
			continue
		}
		time.Sleep(time.Until(c.due))
		if _, err := to.Write(c.data); err != nil {
			closeBoth() // The reader then ends the loop.
		}
	}
	if !dead() {
		closeBoth()
	}
}
