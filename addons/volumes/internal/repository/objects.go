package repository

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/xebec-io/xebec/backup"
)

const (
	formatVersion = 1
	// maxObjectBytes bounds the index of a patch, and so a volume to about 6 TB.
	maxObjectBytes = 64 << 20
	// inFlight is the number of chunks of one stream that are in memory and on their way.
	inFlight = 6
)

// ErrDamaged means that an object is missing, or not what was written.
var ErrDamaged = errors.New("the backup is damaged")

// Key is the secret of a cluster's volume backups.
type Key [32]byte

// Name identifies the key, and the directory of its backups.
func (k Key) Name() string { return hex.EncodeToString(k.derive("name")[:8]) }

func (k Key) derive(purpose string) []byte {
	derived, _ := hkdf.Key(sha256.New, k[:], nil, "xebec volume backup "+purpose, 32) // This length cannot fail.
	return derived
}

// Repository is the backups of one claim. It caches the names of its chunks, so use it for one job.
type Repository struct {
	target  *backup.BoundedTarget
	key     Key
	claim   string
	cipher  cipher.AEAD
	hashKey []byte
	encoder *zstd.Encoder
	decoder *zstd.Decoder
	buffers sync.Pool // of *bytes.Buffer

	metDamage bool

	mu sync.Mutex // guards the fields below
	// chunks has those on the target. They are true once they have been read, or a writer has taken them on.
	chunks map[chunkID]bool
	added  int64
}

// Open makes no call to the target. Each claim has keys of its own, so that no tenant can find out by
// deduplication what another one stores.
func Open(target *backup.BoundedTarget, key Key, claimUID string) *Repository {
	r := &Repository{target: target, key: key, claim: claimUID, chunks: map[chunkID]bool{}, hashKey: key.derive("hash " + claimUID)}
	r.buffers.New = func() any { return new(bytes.Buffer) }
	// None of these fails for a key of this size and these options.
	block, _ := aes.NewCipher(key.derive("cipher " + claimUID))
	r.cipher, _ = cipher.NewGCMWithRandomNonce(block)
	r.encoder, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(2), zstd.WithWindowSize(1<<20), zstd.WithEncoderCRC(false))
	r.decoder, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(2), zstd.WithDecoderMaxMemory(maxObjectBytes))
	return r
}

// dir returns the path of the claim's objects of one kind. The kind comes first, so that all manifests
// can be listed without the chunks.
func (r *Repository) dir(kind string) string {
	return path.Join(backup.VolumesDir, r.key.Name(), kind, r.claim)
}

// buffer returns an empty buffer with room for size bytes, to be put back into r.buffers.
func (r *Repository) buffer(size int) *bytes.Buffer {
	b := r.buffers.Get().(*bytes.Buffer)
	if b.Reset(); b.Cap() < size {
		return bytes.NewBuffer(make([]byte, 0, size)) // Grow would double it.
	}
	return b
}

// put writes an object and reads it back.
func (r *Repository) put(ctx context.Context, name string, content []byte) error {
	if len(content) > maxObjectBytes-1<<20 {
		return errors.New("the volume has over 6 TB of data, which is more than a backup holds")
	}
	b := r.buffer(r.encoder.MaxEncodedSize(len(content)) + 1 + r.cipher.Overhead())
	packed := r.encoder.EncodeAll(content, append(b.AvailableBuffer(), formatVersion))
	sealed := r.cipher.Seal(packed[:1], nil, packed[1:], []byte(name))
	if err := r.target.Put(ctx, name, bytes.NewReader(sealed), int64(len(sealed))); err != nil {
		return fmt.Errorf("write %s: %w", name, err) // An abandoned call may still use the buffer.
	}
	defer r.buffers.Put(b)
	r.mu.Lock()
	r.added += int64(len(sealed))
	r.mu.Unlock()
	return r.unseal(ctx, name, b)
}

// get returns the content of an object, in a buffer of r.buffers.
func (r *Repository) get(ctx context.Context, name string) (*bytes.Buffer, error) {
	frame, err := r.getFrame(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.buffers.Put(frame)
	plain, err := r.decoder.DecodeAll(frame.Bytes(), r.buffer(0).AvailableBuffer())
	return bytes.NewBuffer(plain), err
}

// getFrame is get without the decompression.
func (r *Repository) getFrame(ctx context.Context, name string) (*bytes.Buffer, error) {
	b := r.buffer(0)
	return b, r.unseal(ctx, name, b)
}

// unseal reads an object into the empty buffer b, authenticates it with its name, and decrypts it.
func (r *Repository) unseal(ctx context.Context, name string, b *bytes.Buffer) error {
	object, err := r.target.Open(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, name, fs.ErrNotExist)
	} else if err == nil {
		defer object.Close()
		_, err = b.ReadFrom(io.LimitReader(object, maxObjectBytes))
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", name, err)
	}
	version, _ := b.ReadByte()
	packed, err := r.cipher.Open(b.Bytes()[:0], nil, b.Bytes(), []byte(name))
	if err != nil || version != formatVersion {
		return fmt.Errorf("%w: %s fails its authentication, or is from a later release", ErrDamaged, name)
	}
	b.Truncate(len(packed))
	return nil
}
