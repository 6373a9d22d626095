package rpc_test

import (
	"io"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/net/http2"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// memory is what the process uses, after a collection.
func memory() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// Memory limits for idle and flooding clients. The clients run in this process too.
const (
	idleBytes = 96 << 10 // for each connection
	// floodBytes is the limit for all requests together. A member accepts 128 MiB of pending
	// requests. Each is copied several times between the client, the log and the database, and the
	// database's caches account for the rest.
	floodBytes = 1 << 30
)

// idleClients returns 1,000, or as many as the file limit allows. Each client uses four file
// descriptors of this process, two for each kind of connection.
func idleClients(t *testing.T) int64 {
	t.Helper()
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		t.Fatal(err)
	}
	return int64(min(1000, (files.Cur-200)/4))
}

// A thousand silent connections and a thousand that send only the preface use a bounded amount of
// memory, and other clients are still served.
func TestIdleClients(t *testing.T) {
	m, c := start(t, nil)
	if _, err := c.Put(within(t), "k", "1"); err != nil {
		t.Fatal(err)
	}
	n := idleClients(t)
	before := memory()
	connect := func() net.Conn {
		t.Helper()
		conn, err := net.Dial("tcp", m.Address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	for range n {
		conn := connect()
		if _, err := io.WriteString(conn, http2.ClientPreface); err != nil {
			t.Fatal(err)
		}
		if err := http2.NewFramer(conn, conn).WriteSettings(); err != nil {
			t.Fatal(err)
		}
		if _, err := http2.NewFramer(conn, conn).ReadFrame(); err != nil { // the server has taken it
			t.Fatal(err)
		}
	}
	for range n {
		connect()
	}
	if used := (memory() - before) / n; used > idleBytes {
		t.Errorf("%d idle connections use %d KiB each", n, used>>10)
	} else {
		t.Logf("%d KiB each", used>>10)
	}
	if _, err := c.Put(within(t), "k", "2"); err != nil {
		t.Errorf("put beside them: %v", err)
	}
}

// Each request of a flood is served or rejected, and every acknowledged write is stored.
func TestFlood(t *testing.T) {
	_, c := start(t, nil)
	const clients = 500
	value := make([]byte, 30<<10) // in larger ones the client would waste more memory than the server uses
	keys := pb.NewKVClient(c.ActiveConnection())
	before := memory()
	var peak int64
	var done sync.WaitGroup
	var mu sync.Mutex // guards written
	written := 0
	ctx := within(t)
	for range clients {
		done.Go(func() {
			_, err := keys.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: value})
			switch status.Code(err) {
			case codes.OK:
				mu.Lock()
				written++
				mu.Unlock()
			case codes.ResourceExhausted, codes.Unavailable: // too many requests, or no answer in time
			default:
				t.Errorf("put: %v", err)
			}
		})
	}
	finished := make(chan struct{})
	go func() {
		done.Wait()
		close(finished)
	}()
	for running := true; running; {
		select {
		case <-finished:
			running = false
		case <-time.After(100 * time.Millisecond):
			peak = max(peak, memory()-before)
		}
	}
	if peak > floodBytes {
		t.Errorf("the flood took %d MiB", peak>>20)
	} else {
		t.Logf("%d MiB, %d written", peak>>20, written)
	}
	r, err := c.Get(within(t), "k", clientv3.WithKeysOnly())
	if err != nil || len(r.Kvs) != 1 || r.Kvs[0].Version < int64(written) {
		t.Errorf("%d were acknowledged: %v, %v", written, r, err)
	}
}
