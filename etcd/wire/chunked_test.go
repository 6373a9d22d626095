package wire

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/sync/errgroup"
)

// inParts echoes through one small buffer, and overstates the length by the given number of bytes.
func inParts(surplus int) Direct {
	return func(c *Call, m []byte) bool {
		m = bytes.Clone(m)
		c.Go(func() {
			c.AnswerInParts(len(m)+surplus, func(w io.Writer) error {
				_, err := io.CopyBuffer(w, io.LimitReader(bytes.NewReader(m), int64(len(m))), make([]byte, min(len(m)/2+1, 100_000)))
				return err
			})
		})
		return true
	}
}

func TestAnswerInParts(t *testing.T) {
	server := newEcho(Config{})
	server.Direct(oncePath, inParts(0), nil)
	c := dial(t, listen(t, server))
	var group errgroup.Group
	for _, size := range []int{0, 1, 20_000, 65_535, 500_000, 1_000_000} {
		group.Go(func() error {
			body := make([]byte, size)
			rand.Read(body)
			got, err := call(limit(t), c, oncePath, body)
			if !bytes.Equal(got, body) {
				t.Errorf("%d bytes came back as %d others", size, len(got))
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Error(err)
	}
}

func TestPartsOfAnotherLength(t *testing.T) {
	for _, surplus := range []int{-1, 1, maxWindow} {
		server := newEcho(Config{})
		server.Direct(oncePath, inParts(surplus), nil)
		if got, err := call(limit(t), dial(t, listen(t, server)), oncePath, []byte("ahoy")); err == nil {
			t.Errorf("with %d bytes more announced the client got %q", surplus, got)
		}
	}
}

// A handler that is blocked on a client's flow control window is released when the client
// disconnects.
func TestPartsForNobody(t *testing.T) {
	server := newEcho(Config{})
	rest, client := io.Pipe()
	var result error
	server.Direct(oncePath, func(c *Call, _ []byte) bool {
		c.Go(func() {
			c.AnswerInParts(10, func(w io.Writer) error {
				client.Close()
				_, result = w.Write(make([]byte, 5))
				return result
			})
		})
		return true
	}, nil)
	s := newScript()
	s.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0})
	s.call(1, oncePath)
	s.WriteData(1, true, make([]byte, prefixSize))
	if _, err := play(t, server, io.MultiReader(&s.Buffer, rest)); !errors.Is(err, io.EOF) || !errors.Is(result, errGone) {
		t.Errorf("the connection ended with %v, the write with %v", err, result)
	}
}
