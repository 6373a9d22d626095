package dataplane

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// pieces is a connection that yields a text a few bytes at a time.
type pieces struct {
	net.Conn
	text io.Reader
	size int
}

func (p pieces) Read(b []byte) (int, error) { return p.text.Read(b[:min(len(b), p.size)]) }

// accepted counts the requests that net/http reads through the check, as the server would.
func accepted(text string, size int) (n int) {
	r := bufio.NewReader(&framingConn{Conn: pieces{text: strings.NewReader(text), size: size}})
	for {
		request, err := http.ReadRequest(r)
		if err != nil {
			return n
		}
		n++
		if _, err := io.Copy(io.Discard, request.Body); err != nil || request.TransferEncoding != nil {
			return n
		}
	}
}

const (
	simple    = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
	ambiguous = "POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\nCONTENT-LENGTH: 5\r\n\r\n0\r\n\r\n"
)

func TestFraming(t *testing.T) {
	for text, want := range map[string]int{
		simple + simple:             2,
		simple + ambiguous + simple: 1,
		"POST / HTTP/1.1\r\nContent-Length: 74\r\n\r\n" + (ambiguous + "....")[:74] + simple:   2,
		"POST / HTTP/1.1\r\nContent-Length: 2\r\n\r\nab" + ambiguous:                           1,
		"POST / HTTP/1.1\nContent-Length: 5\nTransfer-Encoding: chunked\n\n0\r\n\r\n":          0,
		"POST / HTTP/1.1\r\nContent-Length: " + strings.Repeat("0", 80) + "1\r\n\r\na":         0,
		"GET /" + strings.Repeat("a", 200) + " HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n": 0,
		"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n \r\n0\r\n\r\n":             1,
	} {
		for _, size := range []int{1, 2, 7, 4096} {
			if got := accepted(text, size); got != want {
				t.Errorf("%q in pieces of %d: %d requests are accepted, want %d", text, size, got, want)
			}
		}
	}
}

// How the bytes arrive makes no difference.
func FuzzFraming(f *testing.F) {
	f.Add(simple+ambiguous, uint8(3))
	f.Fuzz(func(t *testing.T, text string, size uint8) {
		if whole, split := accepted(text, 4096), accepted(text, int(size)+1); whole != split {
			t.Errorf("%d requests are accepted at once, and %d in pieces", whole, split)
		}
	})
}
