package switchboard

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func frame(write func(*http2.Framer) error) string {
	var out bytes.Buffer
	_ = write(http2.NewFramer(&out, nil)) // a buffer does not fail
	return out.String()
}

func request(contentType string) string {
	var block bytes.Buffer
	_ = hpack.NewEncoder(&block).WriteField(hpack.HeaderField{Name: "content-type", Value: contentType})
	return frame(func(f *http2.Framer) error {
		return f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true})
	})
}

func TestStartsWithGRPC(t *testing.T) {
	start := http2.ClientPreface + frame(func(f *http2.Framer) error { return f.WriteSettings() })
	ack := frame((*http2.Framer).WriteSettingsAck)
	ping := frame(func(f *http2.Framer) error { return f.WritePing(false, [8]byte{}) })
	data := frame(func(f *http2.Framer) error { return f.WriteData(1, false, make([]byte, maxFrameSize)) })
	call, post := request("application/grpc+proto"), request("application/json")
	for name, tc := range map[string]struct {
		sent, replayed string // after start
		grpc, fails    bool
	}{
		"gRPC call":                   {sent: ack + call, replayed: call, grpc: true},
		"idle channel":                {sent: ack, grpc: true},
		"idle in the middle of frame": {sent: ack + call[:5], replayed: call[:5], grpc: true},
		"keepalive":                   {sent: ack + ping, replayed: ping, grpc: true},
		"HTTP request":                {sent: ack + post, replayed: post},
		"late acknowledgement":        {sent: post + data + ping + ack, replayed: post + data + ping},
		"no acknowledgement":          {sent: post, fails: true},
		"too much data":               {sent: post + strings.Repeat(data, 20) + ack, fails: true},
		"not HTTP/2":                  {sent: "GET / HTTP/1.1\r\n", fails: true},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			client, server := net.Pipe()
			defer client.Close()
			go io.WriteString(client, start+tc.sent)
			go io.Copy(io.Discard, client)
			conn := &peekedConn{Conn: server}
			if _, err := conn.peek(4); err != nil {
				t.Fatal(err)
			}
			grpc, err := startsWithGRPC(conn)
			if grpc != tc.grpc || (err != nil) != tc.fails {
				t.Errorf("%s: gRPC is %v, %v", name, grpc, err)
			}
			if !tc.fails && string(conn.peeked) != start+tc.replayed {
				t.Errorf("%s: the server reads %.200q", name, conn.peeked)
			}
		})
	}
}
