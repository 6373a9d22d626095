package h2

import (
	"math/bits"
	"sync"
)

// Buffers are pooled, because most connections have nothing to send most of the time. There is a pool
// for each power of two. With a single one all buffers grow to the largest size, and thousands of
// connections then hold one each for a small event.
const smallestBuffer, largestBuffer = 10, 17 // exponents

var buffers [largestBuffer + 1]sync.Pool

// getBuffer returns an empty buffer with room for size bytes.
func getBuffer(size int) *[]byte {
	class := bits.Len(uint(max(size, 1<<smallestBuffer) - 1))
	if class <= largestBuffer {
		if b, ok := buffers[class].Get().(*[]byte); ok {
			return b
		}
	}
	return new(make([]byte, 0, 1<<class))
}

func putBuffer(b *[]byte) {
	if class := bits.Len(uint(cap(*b))) - 1; class <= largestBuffer {
		*b = (*b)[:0]
		buffers[class].Put(b)
	}
}

// appendBuffer is append for pooled buffers. b may be nil.
func appendBuffer(b *[]byte, p []byte) *[]byte {
	if b == nil {
		b = getBuffer(len(p))
	} else if size := len(*b) + len(p); size > cap(*b) {
		larger := appendBuffer(getBuffer(size), *b)
		putBuffer(b)
		b = larger
	}
	*b = append(*b, p...)
	return b
}
