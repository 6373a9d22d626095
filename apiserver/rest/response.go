package rest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/apiserver/audit"
	"github.com/xebec-io/xebec/apiserver/cache"
	"github.com/xebec-io/xebec/apiserver/codec"
)

// object responds with one object in the negotiated media type.
func (c *call) object(code int, o *cache.Object) error {
	if c.media.as != "" {
		return c.transformed(code, o)
	}
	kind := c.resource.GroupVersion().WithKind(c.resource.Kind)
	switch c.media.format {
	case codec.Protobuf:
		message, err := o.Proto()
		if err != nil {
			return err
		}
		apiVersion, name := kind.ToAPIVersionAndKind()
		head := codec.AppendHead(nil, runtime.TypeMeta{APIVersion: apiVersion, Kind: name}, message.Len())
		return c.write(code, head, message.Own, message.Shared, codec.AppendTail(nil))
	case codec.JSON:
		body, err := o.JSON()
		if err != nil {
			return err
		}
		return c.write(code, codec.JSONHead(kind.ToAPIVersionAndKind()), body[1:], []byte("\n"))
	}
	obj, err := o.Decoded()
	if err != nil {
		return err
	}
	return c.value(code, obj, kind)
}

// value responds with an object that has no cached encoding, such as a Status, a Scale or a Table.
func (c *call) value(code int, obj runtime.Object, kind schema.GroupVersionKind) error {
	b, err := codec.Encode(obj, kind, c.media.format)
	if err != nil {
		return err
	}
	if status, ok := obj.(*metav1.Status); ok {
		audit.From(c.context()).Status(status)
	}
	return c.write(code, b)
}

// gzipFrom is the size from which responses are compressed for clients that accept gzip. Below it,
// compression costs more time than it saves.
const gzipFrom = 128 << 10

// write sends a response whose body is the concatenation of parts. It does not modify them, so they
// may be shared.
func (c *call) write(code int, parts ...[]byte) error {
	audit.From(c.context()).Answered(c.media.format, parts...)
	size := 0
	for _, p := range parts {
		size += len(p)
	}
	if c.media.format == codec.JSON && size < maxPretty && c.pretty() {
		var text bytes.Buffer
		if err := json.Indent(&text, slices.Concat(parts...), "", "  "); err != nil {
			return err
		}
		parts, size = [][]byte{text.Bytes()}, text.Len()
	}
	h := c.w.Header()
	h.Set("Content-Type", string(c.media.format))
	h.Set("Cache-Control", "no-cache, private")
	if size < gzipFrom || !strings.Contains(c.r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Length", strconv.Itoa(size))
		c.w.WriteHeader(code)
		out := getWriter(c.w) // a list has thousands of parts
		for _, p := range parts {
			out.Write(p)
		}
		putWriter(out) // fails only if the client has disconnected
		return nil
	}
	h.Set("Content-Encoding", "gzip")
	h.Add("Vary", "Accept-Encoding")
	c.w.WriteHeader(code)
	out := getWriter(c.w) // the compressor writes in small pieces
	defer putWriter(out)
	z, err := gzip.NewWriterLevel(out, gzip.BestSpeed)
	if err != nil {
		return err
	}
	for _, p := range parts {
		if _, err := z.Write(p); err != nil {
			return nil
		}
	}
	z.Close()
	return nil
}

// maxPretty is the size from which a response is no longer indented, because indentation can make
// it a hundred times larger.
const maxPretty = 128 << 10

// pretty reports whether to indent JSON. Without the pretty parameter it guesses from the
// User-Agent, as Kubernetes does.
func (c *call) pretty() bool {
	if asked := c.query.Get("pretty"); asked != "" {
		on, _ := strconv.ParseBool(asked)
		return on
	}
	program, _, _ := strings.Cut(c.r.UserAgent(), "/")
	return program == "curl" || program == "Wget" || program == "Mozilla"
}

var buffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 32<<10) }}

// getWriter returns a pooled buffered writer for w.
func getWriter(w io.Writer) *bufio.Writer {
	b := buffers.Get().(*bufio.Writer)
	b.Reset(w)
	return b
}

// putWriter flushes a buffered writer, returns it to the pool, and returns its first error.
func putWriter(b *bufio.Writer) error {
	err := b.Flush()
	b.Reset(nil)
	buffers.Put(b)
	return err
}
