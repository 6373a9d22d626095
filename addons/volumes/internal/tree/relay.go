package tree

import (
	"bufio"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// maxFrameBytes bounds a Zstandard frame, compressed or not.
const maxFrameBytes = 4 << 20

var frameDecoder = sync.OnceValue(func() *zstd.Decoder {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderMaxMemory(maxFrameBytes+segmentBytes)) // This option cannot fail.
	return d
})

// Relay joins the two streams of [NewSplitEncoder] into one for [NewDecoder]. The data comes as
// Zstandard frames, and is passed on as it is, which saves the master from compressing it again. See
// BenchmarkBackup.
func Relay(records io.Reader, nextFrame func() ([]byte, error), w io.Writer) error {
	e := newFramedEncoder(w, s2.WriterUncompressed())
	var sent int64 // the data that no record has used yet
	return (&Decoder{records: bufio.NewReader(records)}).each(func(r record) error {
		if r.typ != dataRecord {
			return e.write(r)
		}
		for sent < r.length {
			frame, err := nextFrame()
			if err != nil {
				return err
			}
			if err := e.write(record{typ: frameRecord, length: int64(len(frame)), bytes: frame}); err != nil {
				return err
			}
			sent += contentSize(frame)
		}
		r.typ, sent = framedRecord, sent-r.length
		return e.write(r)
	})
}

func contentSize(frame []byte) int64 {
	if h := new(zstd.Header); h.Decode(frame) == nil && h.HasFCS {
		return int64(h.FrameContentSize)
	}
	content, _ := frameDecoder().DecodeAll(frame, nil) // The receiver reports a bad frame.
	return int64(len(content))
}

// frames holds the content of the frames that a decoder has read.
type frames struct{ buffer, unused []byte }

func (f *frames) add(frame []byte) (err error) {
	if len(f.unused) >= segmentBytes {
		return ErrMalformed
	}
	if f.buffer, err = frameDecoder().DecodeAll(frame, append(f.buffer[:0], f.unused...)); err != nil {
		return fmt.Errorf("%w: %v", ErrMalformed, err)
	}
	f.unused = f.buffer
	return nil
}

func (f *frames) take(size int64) (data []byte, _ error) {
	if size > int64(len(f.unused)) {
		return nil, ErrMalformed
	}
	data, f.unused = f.unused[:size], f.unused[size:]
	return data, nil
}
