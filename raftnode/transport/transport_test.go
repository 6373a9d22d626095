package transport

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"io"
	"math/big"
	"net"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/xebec-io/xebec/internal/testing/porttest"
)

// member is a Transport at work whose Handler notes what it gets.
type member struct {
	*Transport
	messages  chan *raftpb.Message
	snapshots chan string
	broken    chan uint64
	removed   chan struct{}
}

func (m *member) Receive(messages []*raftpb.Message) {
	for _, message := range messages {
		m.messages <- message
	}
}

func (m *member) ReceiveSnapshot(_ context.Context, _ *raftpb.Message, r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if len(b) == 0 {
		return errors.New("an empty snapshot")
	}
	m.snapshots <- string(b)
	return nil
}

func (m *member) Answer(_ uint64, method string, payload []byte) ([]byte, error) {
	if method != "echo" {
		return nil, errors.New("unknown method " + method)
	}
	return payload, nil
}

func (m *member) Disconnected(peer uint64) { m.broken <- peer }

func (m *member) Removed() {
	select {
	case m.removed <- struct{}{}:
	default:
	}
}

func run(t *testing.T, cfg Config) *member {
	t.Helper()
	return runAt(t, porttest.Listen(t), cfg)
}

func runAt(t *testing.T, l net.Listener, cfg Config) *member {
	t.Helper()
	cfg.Listener = l
	tr, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	m := &member{
		Transport: tr, messages: make(chan *raftpb.Message, 100), snapshots: make(chan string, 1), broken: make(chan uint64, 100),
		removed: make(chan struct{}, 1),
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- tr.Run(ctx, m) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	running := func() bool { m.mu.RLock(); defer m.mu.RUnlock(); return m.group != nil }
	for !running() {
		time.Sleep(time.Millisecond)
	}
	return m
}

func (m *member) knows(other *member) {
	m.SetPeer(other.cfg.ID, []string{other.cfg.Listener.Addr().String()})
}

func receive[T any](t *testing.T, what string, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(time.Minute):
		t.Fatalf("no %s within a minute", what)
		panic("unreachable")
	}
}

func heartbeat(from, to, commit uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &from, To: &to, Commit: &commit}
}

func exchange(t *testing.T, a, b *member) {
	t.Helper()
	a.knows(b)
	big := heartbeat(1, 2, 1)
	big.Type = raftpb.MsgApp.Enum()
	big.Entries = []*raftpb.Entry{{Data: bytes.Repeat([]byte("x"), maxBatch+1)}}
	a.Send([]*raftpb.Message{big, heartbeat(1, 2, 2)})
	for range 2 {
		got := receive(t, "message", b.messages)
		if want := map[uint64]*raftpb.Message{1: big, 2: heartbeat(1, 2, 2)}[got.GetCommit()]; !proto.Equal(got, want) {
			t.Errorf("received %.200v, sent %.200v", got, want)
		}
	}
	snapshot := strings.Repeat("snapshot", 1<<17)
	err := a.SendSnapshot(t.Context(), heartbeat(1, 2, 3), func(w io.Writer) error { _, err := io.WriteString(w, snapshot); return err })
	if got := receive(t, "snapshot", b.snapshots); got != snapshot || err != nil {
		t.Errorf("snapshot of %d bytes arrived with %d: %v", len(snapshot), len(got), err)
	}
	err = a.SendSnapshot(t.Context(), heartbeat(1, 2, 3), func(io.Writer) error { return nil })
	if err == nil || err.Error() != "an empty snapshot" {
		t.Errorf("refused snapshot: %v", err)
	}
	if answer, err := a.Call(t.Context(), 2, "echo", []byte("hello")); string(answer) != "hello" || err != nil {
		t.Errorf("call: %q, %v", answer, err)
	}
	if _, err := a.Call(t.Context(), 2, "sing", nil); err == nil || err.Error() != "unknown method sing" {
		t.Errorf("call of an unknown method: %v", err)
	}
}

func TestPlain(t *testing.T) {
	exchange(t, run(t, Config{ID: 1, ClusterID: 9}), run(t, Config{ID: 2, ClusterID: 9}))
}

func TestMutualTLS(t *testing.T) {
	certificate, pool := selfSigned(t)
	cfg := Config{
		ClusterID: 9,
		ServerTLS: &tls.Config{Certificates: []tls.Certificate{certificate}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert},
		ClientTLS: &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: pool},
	}
	a, b, stranger := cfg, cfg, cfg
	a.ID, b.ID, stranger.ID = 1, 2, 3
	stranger.ClientTLS = &tls.Config{RootCAs: pool}
	server := run(t, b)
	exchange(t, run(t, a), server)
	m := run(t, stranger)
	m.knows(server)
	if _, err := m.Call(t.Context(), 2, "echo", nil); err == nil {
		t.Error("a client without certificate was answered")
	}
}

func selfSigned(t *testing.T) (tls.Certificate, *x509.CertPool) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "member"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour), IsCA: true, BasicConstraintsValid: true,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pool
}

func TestRefusals(t *testing.T) {
	server := run(t, Config{ID: 2, ClusterID: 9})
	for _, tc := range []struct {
		name         string
		id, cluster  uint64
		believesToBe uint64
		reason       string
	}{
		{"another cluster", 1, 8, 2, "this is cluster 9, not 8"},
		{"another member", 1, 9, 3, "this is member 2, not 3"},
		{"removed", 5, 9, 2, "member 5 was removed from the cluster"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			server.RemovePeer(5)
			m := run(t, Config{ID: tc.id, ClusterID: tc.cluster})
			m.SetPeer(tc.believesToBe, []string{server.cfg.Listener.Addr().String()})
			_, err := m.Call(t.Context(), tc.believesToBe, "echo", nil)
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), tc.reason) {
				t.Errorf("got %v, want the reason %q", err, tc.reason)
			}
			if tc.name == "removed" {
				receive(t, "notice of the removal", m.removed)
			}
		})
	}
}

func TestDisconnected(t *testing.T) {
	a, b := run(t, Config{ID: 1, ClusterID: 9}), run(t, Config{ID: 2, ClusterID: 9})
	a.knows(b)
	a.Send([]*raftpb.Message{heartbeat(1, 2, 1)})
	receive(t, "message", b.messages)
	b.mu.Lock()
	for conn := range b.conns {
		conn.Close()
	}
	b.mu.Unlock()
	if receive(t, "notice at the receiver", b.broken) != 1 || receive(t, "notice at the sender", a.broken) != 2 {
		t.Error("the wrong member is gone")
	}
	// A new connection is made for what comes next.
	a.Send([]*raftpb.Message{heartbeat(1, 2, 2)})
	if got := receive(t, "message", b.messages); got.GetCommit() != 2 {
		t.Errorf("received %v", got)
	}
}

// Members connect before they have anything to say.
func TestConnectsAhead(t *testing.T) {
	a, b := run(t, Config{ID: 1, ClusterID: 9}), run(t, Config{ID: 2, ClusterID: 9})
	a.knows(b)
	for end := time.Now().Add(time.Minute); a.ConnectedFor(2) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("there is no connection")
		}
	}
}

// A member that was offline may be called by one that joined or changed its address in the
// meantime. It must be able to respond.
func TestStrangersAreAnswered(t *testing.T) {
	old, other := run(t, Config{ID: 1, ClusterID: 9}), run(t, Config{ID: 3, ClusterID: 9})
	l := porttest.Listen(t)
	newcomer := runAt(t, l, Config{ID: 2, ClusterID: 9, Addresses: []string{l.Addr().String()}})
	newcomer.knows(old)
	newcomer.Send([]*raftpb.Message{heartbeat(2, 1, 1)})
	receive(t, "message", old.messages)
	old.Send([]*raftpb.Message{heartbeat(1, 2, 2)})
	if got := receive(t, "answer", newcomer.messages); got.GetCommit() != 2 {
		t.Errorf("received %v", got)
	}
	// The registered address may be stale too, and now belong to another member.
	old.SetPeer(2, []string{other.cfg.Listener.Addr().String()})
	if answer, err := old.Call(t.Context(), 2, "echo", []byte("x")); err != nil || string(answer) != "x" {
		t.Errorf("called where another one is now: %q, %v", answer, err)
	}
}

func TestFrames(t *testing.T) {
	frame := func(payload string) []byte { return endFrame(append(beginFrame(nil), payload...)) }
	broken := frame("hello")
	broken[frameHeader]++
	huge := frame("")
	huge[3] = 0xff
	for _, tc := range []struct {
		name, payload string
		bytes         []byte
		err           error
	}{
		{"whole", "hello", frame("hello"), nil},
		{"empty", "", frame(""), nil},
		{"nothing", "", nil, io.EOF},
		{"half a header", "", frame("hello")[:5], io.ErrUnexpectedEOF},
		{"half a payload", "", frame("hello")[:10], io.ErrUnexpectedEOF},
		{"no payload", "", frame("hello")[:8], io.ErrUnexpectedEOF},
		{"changed", "", broken, errFrame},
		{"huge", "", huge, errFrame},
	} {
		got, err := readFrame(bufio.NewReader(bytes.NewReader(tc.bytes)), nil)
		if string(got) != tc.payload || !errors.Is(err, tc.err) {
			t.Errorf("%s: %q, %v; want %q, %v", tc.name, got, err, tc.payload, tc.err)
		}
	}
}

// FuzzFrames feeds the decoders what a stranger may send.
func FuzzFrames(f *testing.F) {
	f.Add(endFrame(hello{Version: version, Kind: kindCalls, Cluster: 1, Sender: 2, Local: 3}.append(beginFrame(nil))))
	f.Add(endFrame(hello{Version: version, Kind: kindMessages, Cluster: 1, Sender: 2, Local: 3, Addresses: []string{"a:1", "b:2"}}.append(beginFrame(nil))))
	f.Add(endFrame(request{ID: 1, Method: "m", Payload: []byte("p")}.append(beginFrame(nil))))
	message, err := appendMessage(beginFrame(nil), heartbeat(1, 2, 3))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(endFrame(message))
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= frameHeader {
			b = endFrame(b) // most mutations would end at the checksum
		}
		payload, err := readFrame(bufio.NewReader(bytes.NewReader(b)), nil)
		if err != nil {
			return
		}
		if h, err := decodeHello(payload); err == nil && !bytes.Equal(h.append(nil)[:helloSize], payload[:helloSize]) {
			t.Errorf("hello %+v does not encode to what it was decoded from", h)
		}
		if r, err := decodeRequest(payload); err == nil {
			if again, err := decodeRequest(r.append(nil)); err != nil || again.Method != r.Method || !bytes.Equal(again.Payload, r.Payload) {
				t.Errorf("request %+v became %+v, %v", r, again, err)
			}
		}
		messages, err := decodeMessages(payload)
		if err != nil {
			return
		}
		var encoded []byte
		for _, m := range messages {
			if encoded, err = appendMessage(encoded, m); err != nil {
				t.Fatal(err)
			}
		}
		if again, err := decodeMessages(encoded); err != nil || len(again) != len(messages) {
			t.Errorf("%d messages became %d, %v", len(messages), len(again), err)
		}
	})
}
