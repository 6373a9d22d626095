package encryption

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/nacl/secretbox"
	"k8s.io/apiserver/pkg/apis/apiserver"

	"github.com/xebec-io/xebec/apiserver/codec"
)

// provider is one encryption method with one key. The values that it writes begin with its prefix,
// which ends in the key's name. The identity provider's prefix is empty.
type provider struct {
	prefix string
	method
}

// name returns the provider's name for messages, such as "secretbox:v1:key1".
func (p provider) name() string {
	if p.prefix == "" {
		return "identity"
	}
	return strings.TrimSuffix(strings.TrimPrefix(p.prefix, codec.Encrypted), ":")
}

// method encrypts and decrypts values. where is the value's key in the store. AEAD methods use it
// as authenticated data, so that an attacker cannot move a value to another key.
type method interface {
	// seal appends the encrypted value to dst.
	seal(dst, where, value []byte) ([]byte, error)
	// open returns the plaintext, and whether seal would use the same key.
	open(where, sealed []byte) (value []byte, current bool, err error)
}

func newChain(list []apiserver.ProviderConfiguration, kms *kmsPlugins) (chain, error) {
	var c chain
	for _, p := range list {
		switch {
		case p.Identity != nil:
			c = append(c, provider{"", identity{}})
		case p.Secretbox != nil:
			for _, k := range p.Secretbox.Keys {
				secret, err := base64.StdEncoding.DecodeString(k.Secret)
				if err != nil || len(secret) != 32 {
					return nil, fmt.Errorf("key %s has %d bytes, not 32", k.Name, len(secret))
				}
				c = append(c, provider{codec.Encrypted + "secretbox:v1:" + k.Name + ":", box{[32]byte(secret)}})
			}
		case p.AESGCM != nil:
			for _, k := range p.AESGCM.Keys {
				block, err := newAES(k)
				if err != nil {
					return nil, err
				}
				m, err := newGCM(block)
				if err != nil {
					return nil, err
				}
				c = append(c, provider{codec.Encrypted + "aesgcm:v1:" + k.Name + ":", m})
			}
		case p.AESCBC != nil:
			for _, k := range p.AESCBC.Keys {
				block, err := newAES(k)
				if err != nil {
					return nil, err
				}
				c = append(c, provider{codec.Encrypted + "aescbc:v1:" + k.Name + ":", cbc{block}})
			}
		case p.KMS != nil:
			s, err := kms.connect(p.KMS)
			if err != nil {
				return nil, err
			}
			c = append(c, provider{codec.Encrypted + "kms:v2:" + p.KMS.Name + ":", s})
		}
	}
	return c, nil
}

func newAES(k apiserver.Key) (cipher.Block, error) {
	secret, err := base64.StdEncoding.DecodeString(k.Secret)
	if err != nil {
		return nil, fmt.Errorf("key %s: %w", k.Name, err)
	}
	return aes.NewCipher(secret)
}

var errShort = errors.New("the stored value is truncated")

// identity stores values unencrypted.
type identity struct{}

func (identity) seal(_, _, value []byte) ([]byte, error) { return value, nil }

func (identity) open(_, stored []byte) ([]byte, bool, error) {
	if bytes.HasPrefix(stored, encrypted) {
		return nil, false, errors.New("the value is encrypted")
	}
	return stored, true, nil
}

// box is the secretbox provider, XSalsa20 with Poly1305:
//
//	nonce, 24 bytes | ciphertext
type box struct{ key [32]byte }

func (b box) seal(dst, _, value []byte) ([]byte, error) {
	var nonce [24]byte
	rand.Read(nonce[:])
	return secretbox.Seal(append(dst, nonce[:]...), value, &nonce, &b.key), nil
}

func (b box) open(_, sealed []byte) ([]byte, bool, error) {
	var nonce [24]byte
	if len(sealed) < len(nonce)+secretbox.Overhead {
		return nil, false, errShort
	}
	copy(nonce[:], sealed)
	value, ok := secretbox.Open(nil, sealed[len(nonce):], &nonce, &b.key)
	if !ok {
		return nil, false, errors.New("wrong key or corrupted value")
	}
	return value, true, nil
}

// gcm is the aesgcm provider, AES in Galois/Counter Mode:
//
//	nonce, 12 bytes | ciphertext, authenticated together with the store key
type gcm struct{ cipher.AEAD }

func newGCM(block cipher.Block) (gcm, error) {
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return gcm{aead}, err
}

func (g gcm) seal(dst, where, value []byte) ([]byte, error) {
	return g.Seal(dst, nil, value, where), nil
}

func (g gcm) open(where, sealed []byte) ([]byte, bool, error) {
	value, err := g.Open(nil, nil, sealed, where)
	return value, true, err
}

// cbc is the aescbc provider, AES in cipher block chaining mode. It cannot detect tampering, and is
// supported for existing data.
//
//	IV, 16 bytes | ciphertext, with 1 to 16 bytes of PKCS #7 padding
type cbc struct{ cipher.Block }

func (c cbc) seal(dst, _, value []byte) ([]byte, error) {
	padding := aes.BlockSize - len(value)%aes.BlockSize
	begin := len(dst)
	dst = append(dst, make([]byte, aes.BlockSize)...)
	first := dst[begin:]
	rand.Read(first)
	dst = append(dst, value...)
	dst = append(dst, bytes.Repeat([]byte{byte(padding)}, padding)...)
	rest := dst[begin+aes.BlockSize:]
	cipher.NewCBCEncrypter(c, dst[begin:begin+aes.BlockSize]).CryptBlocks(rest, rest)
	return dst, nil
}

func (c cbc) open(_, sealed []byte) ([]byte, bool, error) {
	if len(sealed) < 2*aes.BlockSize || len(sealed)%aes.BlockSize != 0 {
		return nil, false, errShort
	}
	value := bytes.Clone(sealed[aes.BlockSize:])
	cipher.NewCBCDecrypter(c, sealed[:aes.BlockSize]).CryptBlocks(value, value)
	padding := int(value[len(value)-1])
	if padding == 0 || padding > aes.BlockSize || !bytes.Equal(value[len(value)-padding:], bytes.Repeat(value[len(value)-1:], padding)) {
		return nil, false, errors.New("wrong key: invalid padding")
	}
	return value[:len(value)-padding], true, nil
}
