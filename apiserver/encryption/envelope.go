package encryption

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// envelope is a value encrypted with KMS v2, in Kubernetes' storage format (EncryptedObject). It is
// a protobuf message with these fields:
//
//	1 bytes   data         the encrypted value
//	2 string  keyID        the ID of the KMS key
//	3 bytes   source       the DEK source, encrypted by the KMS
//	4 map     annotations  passed back to the KMS for decryption
//	5 varint  sourceType   0: the source is the DEK; 1: it is a seed to derive the DEK from
type envelope struct {
	data        []byte
	keyID       string
	source      []byte
	annotations map[string][]byte
	sourceType  uint64
}

const seedSource = 1

// The same limits as in Kubernetes.
const (
	maxKeyID       = 1 << 10
	maxSource      = 1 << 10
	maxAnnotations = 32 << 10
)

func (e *envelope) valid() error {
	size := 0
	for k, v := range e.annotations {
		size += len(k) + len(v)
	}
	switch {
	case e.keyID == "" || len(e.keyID) > maxKeyID:
		return fmt.Errorf("the KMS key ID has %d bytes, not 1 to %d", len(e.keyID), maxKeyID)
	case len(e.source) == 0 || len(e.source) > maxSource:
		return fmt.Errorf("the encrypted DEK source has %d bytes, not 1 to %d", len(e.source), maxSource)
	case size > maxAnnotations:
		return fmt.Errorf("the annotations have %d bytes, more than %d", size, maxAnnotations)
	case e.sourceType > seedSource:
		return fmt.Errorf("unknown DEK source type %d", e.sourceType)
	}
	return nil
}

// id returns a cache key for the envelope's DEK source.
func (e *envelope) id() string {
	bare := *e
	bare.data = nil
	return string(bare.append(nil))
}

func (e *envelope) append(b []byte) []byte {
	bytesField := func(b []byte, n protowire.Number, v []byte) []byte {
		if len(v) == 0 {
			return b
		}
		return protowire.AppendBytes(protowire.AppendTag(b, n, protowire.BytesType), v)
	}
	b = bytesField(b, 1, e.data)
	b = bytesField(b, 2, []byte(e.keyID))
	b = bytesField(b, 3, e.source)
	for _, name := range slices.Sorted(maps.Keys(e.annotations)) {
		entry := bytesField(bytesField(nil, 1, []byte(name)), 2, e.annotations[name])
		b = protowire.AppendBytes(protowire.AppendTag(b, 4, protowire.BytesType), entry)
	}
	if e.sourceType != 0 {
		b = protowire.AppendVarint(protowire.AppendTag(b, 5, protowire.VarintType), e.sourceType)
	}
	return b
}

// parseEnvelope decodes an envelope. Its fields share memory with b.
func parseEnvelope(b []byte) (e envelope, err error) {
	err = eachField(b, func(n protowire.Number, v []byte, number uint64) (err error) {
		switch n {
		case 1:
			e.data = v
		case 2:
			e.keyID = string(v)
		case 3:
			e.source = v
		case 4:
			name, value := "", []byte(nil)
			err = eachField(v, func(n protowire.Number, v []byte, _ uint64) error {
				switch n {
				case 1:
					name = string(v)
				case 2:
					value = v
				}
				return nil
			})
			if e.annotations == nil {
				e.annotations = map[string][]byte{}
			}
			e.annotations[name] = value
		case 5:
			e.sourceType = number
		}
		return err
	})
	if err == nil {
		err = e.valid()
	}
	return e, err
}

// eachField calls f for each field of a protobuf message, with its bytes or its varint value.
func eachField(b []byte, f func(n protowire.Number, v []byte, number uint64) error) error {
	for len(b) > 0 {
		n, kind, size := protowire.ConsumeTag(b)
		if size < 0 {
			return errors.Join(errShort, protowire.ParseError(size))
		}
		b = b[size:]
		var v []byte
		var number uint64
		switch kind {
		case protowire.BytesType:
			v, size = protowire.ConsumeBytes(b)
		case protowire.VarintType:
			number, size = protowire.ConsumeVarint(b)
		default:
			size = protowire.ConsumeFieldValue(n, kind, b)
		}
		if size < 0 {
			return errors.Join(errShort, protowire.ParseError(size))
		}
		if err := f(n, v, number); err != nil {
			return err
		}
		b = b[size:]
	}
	return nil
}
