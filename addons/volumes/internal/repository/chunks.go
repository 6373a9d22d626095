package repository

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha3"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"

	"github.com/restic/chunker"
	"golang.org/x/crypto/blake2b"

	"github.com/xebec-io/xebec/internal/component"
)

// Chunks have about 1.5 MiB. Each is an object of its own, so there is no index to repair and no pack
// to rewrite. Small files share a chunk, since the data of all files is one stream.
const (
	minChunkBytes = 512 << 10
	maxChunkBytes = 3 << 20
)

// chunkID is the keyed BLAKE2b-128 of a chunk.
type chunkID [16]byte

func (id chunkID) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, id[:]), nil }

func (id *chunkID) UnmarshalText(text []byte) error {
	if len(text) != 2*len(id) {
		return hex.ErrLength
	}
	_, err := hex.Decode(id[:], text)
	return err
}

func (r *Repository) chunkName(id chunkID) string {
	return fmt.Sprintf("%s/%x/%x", r.dir("chunks"), id[0]>>4, id[:])
}

// listChunks fills r.chunks. It keeps what is known of those that are still there.
func (r *Repository) listChunks(ctx context.Context) error {
	found := map[chunkID]bool{}
	for digit := range 16 {
		objects, err := r.target.ListDir(ctx, fmt.Sprintf("%s/%x", r.dir("chunks"), digit))
		if err != nil {
			return err
		}
		for _, o := range objects {
			if id := new(chunkID); id.UnmarshalText([]byte(path.Base(o.Name))) == nil {
				found[*id] = r.chunks[*id]
			}
		}
	}
	r.chunks = found
	return nil
}

func (r *Repository) putChunk(ctx context.Context, content []byte) (id chunkID, _ error) {
	h, _ := blake2b.New(len(id), r.hashKey) // These sizes cannot fail.
	h.Write(content)
	h.Sum(id[:0])
	r.mu.Lock()
	good, present := r.chunks[id]
	r.chunks[id] = true
	r.mu.Unlock()
	if good {
		return id, nil
	}
	if present {
		if err := r.checkChunk(ctx, id); !errors.Is(err, ErrDamaged) {
			return id, err
		}
	}
	return id, r.put(ctx, r.chunkName(id), content)
}

func (r *Repository) checkChunk(ctx context.Context, id chunkID) error {
	b := r.buffer(0)
	defer r.buffers.Put(b)
	return r.unseal(ctx, r.chunkName(id), b)
}

// polynomial is secret, so that the sizes of chunks do not reveal known files.
func (r *Repository) polynomial() (chunker.Pol, error) {
	source := sha3.NewSHAKE128()
	source.Write(r.key.derive("chunker " + r.claim))
	return chunker.DerivePolynomial(source)
}

// putStream stores a stream. It returns its index, which is a chunk with the IDs of the others.
func (r *Repository) putStream(ctx context.Context, stream io.Reader, polynomial chunker.Pol) (chunkID, error) {
	cutter := chunker.NewWithBoundaries(stream, polynomial, minChunkBytes, maxChunkBytes)
	group, running := component.WithContext(ctx)
	group.SetLimit(inFlight)
	var ids []*chunkID
	var err error
	for running.Err() == nil {
		var chunk chunker.Chunk
		if chunk, err = cutter.Next(r.buffer(0).AvailableBuffer()); err != nil {
			break
		}
		id := new(chunkID)
		ids = append(ids, id)
		group.Go(func() (err error) {
			defer r.buffers.Put(bytes.NewBuffer(chunk.Data))
			*id, err = r.putChunk(running, chunk.Data)
			return err
		})
	}
	if err := cmp.Or(group.Wait(), ctx.Err(), err); err != io.EOF {
		return chunkID{}, err
	}
	var index []byte
	for _, id := range ids {
		index = append(index, id[:]...)
	}
	return r.putChunk(ctx, index)
}

func (r *Repository) readIndex(ctx context.Context, index chunkID) (ids []chunkID, _ error) {
	content, err := r.get(ctx, r.chunkName(index))
	if err != nil {
		return nil, err
	}
	for id := range slices.Chunk(content.Bytes(), len(index)) {
		ids = append(ids, chunkID(id))
	}
	return ids, nil
}

// streamReader reads a stream, and fetches some chunks ahead.
type streamReader struct {
	*Repository
	ctx     context.Context
	fetch   fetchFunc
	rest    []chunkID
	ahead   []chan fetched
	current fetched
}

type fetchFunc func(ctx context.Context, name string) (*bytes.Buffer, error)

type fetched struct {
	content *bytes.Buffer
	err     error
}

func (r *Repository) openStream(ctx context.Context, index chunkID, fetch fetchFunc) *streamReader {
	ids, err := r.readIndex(ctx, index)
	return &streamReader{Repository: r, ctx: ctx, fetch: fetch, rest: ids, current: fetched{new(bytes.Buffer), err}}
}

func (s *streamReader) Read(p []byte) (int, error) {
	if err := s.fill(); err != nil {
		return 0, err
	}
	return s.current.content.Read(p)
}

// nextChunk returns a whole chunk, which is valid until the next call.
func (s *streamReader) nextChunk() ([]byte, error) {
	if err := s.fill(); err != nil {
		return nil, err
	}
	return s.current.content.Next(maxObjectBytes), nil
}

func (s *streamReader) fill() error {
	for s.current.err == nil && s.current.content.Len() == 0 {
		for ; len(s.ahead) < inFlight && len(s.rest) > 0; s.rest = s.rest[1:] {
			name, result := s.chunkName(s.rest[0]), make(chan fetched, 1)
			s.ahead = append(s.ahead, result)
			go func() {
				content, err := s.fetch(s.ctx, name)
				result <- fetched{content, err}
			}()
		}
		if len(s.ahead) == 0 {
			return io.EOF
		}
		s.buffers.Put(s.current.content)
		s.current, s.ahead = <-s.ahead[0], s.ahead[1:]
	}
	return s.current.err
}
