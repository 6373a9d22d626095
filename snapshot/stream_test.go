package snapshot

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var meta = Meta{
	Index: 1000, Term: 7, Revision: 4711, ConfState: []byte("members"), ClusterID: 0xfeed,
	Time: time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC),
}

// encode writes a stream of some pieces.
func encode(t testing.TB, m Meta, pieces ...string) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := NewWriter(&b, m)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range pieces {
		if n, err := io.WriteString(w, p); n != len(p) || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(p), err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func decode(r io.Reader) (Meta, []byte, error) {
	in, err := NewReader(r)
	if err != nil {
		return Meta{}, nil, err
	}
	content, err := io.ReadAll(in)
	return in.Meta(), content, err
}

func TestStream(t *testing.T) {
	large := strings.Repeat("0123456789abcdef", 3*blockBytes/16)
	for name, pieces := range map[string][]string{
		"empty":        nil,
		"small":        {"a", "", "bc"},
		"one block":    {large[:blockBytes]},
		"one and more": {large[:blockBytes+1]},
		"many":         {"x", large, "y", large[:17]},
	} {
		t.Run(name, func(t *testing.T) {
			stream := bytes.NewBuffer(encode(t, meta, pieces...))
			stream.WriteString("next message")
			m, content, err := decode(stream)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(meta, m); diff != "" {
				t.Errorf("meta data (-written +read):\n%s", diff)
			}
			if string(content) != strings.Join(pieces, "") {
				t.Errorf("read %d bytes that differ from the %d written", len(content), len(strings.Join(pieces, "")))
			}
			if stream.String() != "next message" {
				t.Errorf("the reader left %q of what follows the snapshot", stream)
			}
		})
	}
}

func TestZeroMeta(t *testing.T) {
	m, _, err := decode(bytes.NewReader(encode(t, Meta{})))
	if diff := cmp.Diff(Meta{}, m); err != nil || diff != "" {
		t.Errorf("%v\n%s", err, diff)
	}
}

// Every single damaged byte, and every cut, is an error before io.EOF.
func TestDamage(t *testing.T) {
	stream := encode(t, meta, "some content")
	for i := range stream {
		if _, _, err := decode(bytes.NewReader(stream[:i])); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("cut at %d of %d: %v", i, len(stream), err)
		}
		damaged := bytes.Clone(stream)
		damaged[i] ^= 0x10
		if _, _, err := decode(bytes.NewReader(damaged)); err == nil {
			t.Errorf("damage at %d of %d was not noticed", i, len(stream))
		}
	}
}

// Blocks that are intact but not the ones written, or not in their order, do not pass.
func TestMixedBlocks(t *testing.T) {
	a, b := strings.Repeat("a", blockBytes), strings.Repeat("b", blockBytes)
	header := len(encode(t, meta)) - blockHeaderBytes - trailerBytes
	ab, ba := encode(t, meta, a, b), encode(t, meta, b, a)
	trailer := len(ab) - blockHeaderBytes - trailerBytes
	block := (trailer - header) / 2
	for name, stream := range map[string][]byte{
		"swapped":  append(bytes.Clone(ba[:trailer]), ab[trailer:]...),
		"repeated": append(append(bytes.Clone(ab[:header+block]), ab[header:header+block]...), ab[trailer:]...),
		"missing":  append(bytes.Clone(ab[:header+block]), ab[trailer:]...),
	} {
		var corrupt *CorruptError
		if _, _, err := decode(bytes.NewReader(stream)); !errors.As(err, &corrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// failingWriter fails after some bytes.
type failingWriter int

func (w *failingWriter) Write(p []byte) (int, error) {
	if int(*w) < len(p) {
		return 0, io.ErrClosedPipe
	}
	*w -= failingWriter(len(p))
	return len(p), nil
}

func TestWriterReportsFailure(t *testing.T) {
	full := len(encode(t, meta, "some content"))
	for room := range full {
		out := failingWriter(room)
		w, err := NewWriter(&out, meta)
		if err == nil {
			_, err = io.WriteString(w, "some content")
		}
		if err == nil {
			err = w.Close()
		}
		if !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("with room for %d of %d bytes: %v", room, full, err)
		}
	}
}

// A stream that the reader accepts has the same meaning after it is written again.
func FuzzReader(f *testing.F) {
	stream := encode(f, meta, "some content")
	f.Add(stream)
	f.Add(stream[:len(stream)-5])
	f.Add(encode(f, Meta{}))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, content, err := decode(bytes.NewReader(b))
		if err != nil {
			return
		}
		m2, content2, err := decode(bytes.NewReader(encode(t, m, string(content))))
		if diff := cmp.Diff(m, m2); err != nil || diff != "" || !bytes.Equal(content, content2) {
			t.Fatalf("written again it is something else: %v\n%s", err, diff)
		}
	})
}

func BenchmarkWriter(b *testing.B) {
	piece := bytes.Repeat([]byte("x"), 300)
	b.SetBytes(int64(len(piece)))
	w, err := NewWriter(io.Discard, meta)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if _, err := w.Write(piece); err != nil {
			b.Fatal(err)
		}
	}
}
