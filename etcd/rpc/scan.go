package rpc

import (
	"io"
	"sync"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/message"
	"github.com/xebec-io/xebec/etcd/wire"
	"github.com/xebec-io/xebec/store"
)

// answerScan responds to a range with one message that is never fully in memory. Its length is
// computed from the index, and values are fetched as fast as the client reads them.
func (s *Server) answerScan(c *wire.Call, r *kv.RangeRequest) {
	scan, err := s.cfg.Member.Scan(anonymous, r)
	if err != nil {
		c.Fail(statusOf(err))
		return
	}
	defer scan.Close()
	h := fastHeader(s.cfg.Member, scan.Summary.Revision)
	size := message.SizeRange(h, &scan.Summary)
	for key, value := range scan.Sizes() {
		size += message.SizeRangeKey(&key, value)
	}
	b := scanBuffers.Get().(*scanBuffer)
	defer scanBuffers.Put(b)
	c.AnswerInParts(size, func(w io.Writer) error { return b.write(w, h, scan) })
}

// scanBuffer is the pooled memory for encoding one response.
type scanBuffer struct {
	kvs     []kv.KeyValue
	encoded []byte
}

var scanBuffers = sync.Pool{New: func() any { return new(scanBuffer) }}

// scanPart is how many bytes are encoded before they are sent.
const scanPart = 256 << 10

func (b *scanBuffer) write(w io.Writer, h message.Header, scan *store.Scan) (err error) {
	b.encoded = message.AppendRange(b.encoded[:0], h, &scan.Summary)
	for {
		clear(b.kvs)
		if b.kvs, err = scan.Next(b.kvs); err != nil {
			return statusOf(err)
		}
		if len(b.kvs) == 0 {
			_, err := w.Write(b.encoded)
			return err
		}
		for i := range b.kvs {
			if len(b.encoded) >= scanPart {
				if _, err := w.Write(b.encoded); err != nil {
					return err
				}
				b.encoded = b.encoded[:0]
			}
			b.encoded = message.AppendRangeKey(b.encoded, &b.kvs[i])
		}
	}
}
