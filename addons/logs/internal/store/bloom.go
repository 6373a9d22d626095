package store

import (
	"encoding/binary"
	"math/bits"
)

// bloom is a Bloom filter, with one hash function, of all sequences of four bytes in a chunk's
// lines. It thus answers for any substring, as grep needs, and not only for whole words. It ignores
// the case of ASCII letters. Its length is a power of two.
type bloom []byte

const (
	gramBytes   = 4
	maxBloomLog = 18 // of the number of bits
)

func gramHash(text []byte) uint32 {
	return (binary.LittleEndian.Uint32(text) | 0x20202020) * 2654435761 >> (32 - maxBloomLog)
}

// newBloom returns the filter for lines of about size bytes.
func newBloom(entries []Entry, size int) bloom {
	b := make(bloom, 1<<min(max(bits.Len(uint(4*size)), 6), maxBloomLog)/8)
	mask := uint32(8*len(b) - 1)
	add := func(text []byte) {
		for ; len(text) >= gramBytes; text = text[1:] {
			bit := gramHash(text) & mask
			b[bit/8] |= 1 << (bit % 8)
		}
	}
	for _, e := range entries {
		add(e.Text)
		if plain, changed := Plain(e.Text); changed {
			add(plain)
		}
	}
	// Logs repeat themselves, so few bits are set. Fold the filter while it stays half empty.
	for half := len(b) / 2; half >= 8; half /= 2 {
		set := 0
		for i := range half {
			set += bits.OnesCount8(b[i] | b[half+i])
		}
		if set > 4*half {
			break
		}
		for i := range half {
			b[i] |= b[half+i]
		}
		b = b[:half]
	}
	return b
}

// gramHashes returns what mayContain needs to know of some texts.
func gramHashes(texts [][]byte) (hashes []uint32) {
	for _, text := range texts {
		for ; len(text) >= gramBytes; text = text[1:] {
			hashes = append(hashes, gramHash(text))
		}
	}
	return hashes
}

// mayContain is false only if one of the texts is in no line of the chunk.
func (b bloom) mayContain(hashes []uint32) bool {
	mask := uint32(8*len(b) - 1)
	for _, hash := range hashes {
		if bit := hash & mask; b[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}
