package encryption

import (
	"context"
	"crypto/aes"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"k8s.io/apiserver/pkg/apis/apiserver"
	kms "k8s.io/kms/apis/v2"
)

// Intervals as in Kubernetes. A healthy KMS plugin is polled every minute, a failing one on every
// reload check. The last seed remains usable for encryption until seedValidity has passed.
const (
	pollInterval = time.Minute
	seedValidity = 3 * time.Minute
)

// maxSeeds limits the cache of decrypted seeds. There is one seed for each start of each master
// since all objects were last rewritten.
const maxSeeds = 10000

// kmsPlugins holds the KMS plugins of all configurations loaded so far. They stay connected until
// shutdown, because a request may still need one that was removed from the configuration.
type kmsPlugins struct {
	mu    sync.Mutex
	known map[kmsConfig]*kmsPlugin
}

type kmsConfig struct {
	name, endpoint string
	timeout        time.Duration
}

// connect returns the plugin for a configuration. An unreachable plugin is not an error, because it
// may start after this process.
func (s *kmsPlugins) connect(c *apiserver.KMSConfiguration) (*kmsPlugin, error) {
	if c.APIVersion != "v2" {
		return nil, fmt.Errorf("KMS provider %s: only apiVersion v2 is supported, not %q", c.Name, c.APIVersion)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	config := kmsConfig{c.Name, c.Endpoint, c.Timeout.Duration}
	if known := s.known[config]; known != nil {
		return known, nil
	}
	socket, err := socketOf(c.Endpoint)
	if err != nil {
		return nil, fmt.Errorf("KMS provider %s: %w", c.Name, err)
	}
	connection, err := grpc.NewClient("passthrough:///kms",
		grpc.WithAuthority("localhost"),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true)),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", socket)
		}))
	if err != nil {
		return nil, fmt.Errorf("KMS provider %s: %w", c.Name, err)
	}
	added := &kmsPlugin{kmsConfig: config, connection: connection, client: kms.NewKeyManagementServiceClient(connection), seeds: map[string][]byte{}}
	_ = added.refresh(context.Background(), time.Now()) // the next refresh reports the error
	if s.known == nil {
		s.known = map[kmsConfig]*kmsPlugin{}
	}
	s.known[config] = added
	return added, nil
}

// socketOf returns the path for unix:///path, and @name for unix:///@name.
func socketOf(endpoint string) (string, error) {
	u, err := url.Parse(endpoint)
	if err != nil {
		return "", err
	}
	if u.Scheme != "unix" || u.Path == "" {
		return "", fmt.Errorf("the endpoint %q is not of the form unix:///path", endpoint)
	}
	if strings.HasPrefix(u.Path, "/@") {
		return u.Path[1:], nil
	}
	return u.Path, nil
}

// refresh polls each plugin that is due for its current key ID. It yields the plugins that fail.
func (s *kmsPlugins) refresh(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for config, service := range s.known {
			if err := service.refresh(ctx, time.Now()); err != nil && ctx.Err() == nil && !yield(config.name, err) {
				return
			}
		}
	}
}

func (s *kmsPlugins) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, service := range s.known {
		service.connection.Close()
	}
	clear(s.known)
}

// kmsPlugin implements envelope encryption with KMS v2, so that access to this machine's disk does
// not reveal the keys. This process generates a seed, which the KMS encrypts with a key that never
// leaves it. Each value is encrypted with AES-GCM under its own key, derived from the seed. The
// encrypted seed is stored with the value.
type kmsPlugin struct {
	kmsConfig
	connection *grpc.ClientConn
	client     kms.KeyManagementServiceClient

	next    time.Time // time of the next poll; only refresh uses it
	current atomic.Pointer[seed]

	mu    sync.Mutex        // guards the fields below
	seeds map[string][]byte // decrypted seeds, by envelope.id
	// down is the time until which decryption fails fast after the plugin was unreachable, so that
	// a thousand values do not each wait for the timeout.
	down time.Time
}

var errUnreachable = errors.New("the KMS plugin is not responding")

// seed is a DEK seed together with its encrypted form.
type seed struct {
	secret []byte
	envelope
	until time.Time // usable for encryption until then
}

func (s *kmsPlugin) call(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, s.timeout)
}

// refresh extends the validity of the current seed, or generates a new one if the KMS key has
// changed.
func (s *kmsPlugin) refresh(ctx context.Context, now time.Time) error {
	if now.Before(s.next) {
		return nil
	}
	ctx, cancel := s.call(ctx)
	defer cancel()
	response, err := s.client.Status(ctx, &kms.StatusRequest{})
	switch {
	case err != nil:
		return err
	case response.Healthz != "ok":
		return fmt.Errorf("the KMS plugin reports health %q", response.Healthz)
	case response.Version != "v2" && response.Version != "v2beta1":
		return fmt.Errorf("the KMS plugin reports API version %q, not v2", response.Version)
	}
	if old := s.current.Load(); old != nil && old.keyID == response.KeyId {
		prolonged := *old
		prolonged.until = now.Add(seedValidity)
		s.current.Store(&prolonged)
		s.next = now.Add(pollInterval)
		return nil
	}
	made := &seed{secret: make([]byte, 32), until: now.Add(seedValidity)}
	rand.Read(made.secret)
	resp, err := s.client.Encrypt(ctx, &kms.EncryptRequest{Plaintext: made.secret, Uid: uuid.NewString()})
	if err != nil {
		return fmt.Errorf("encrypt a seed: %w", err)
	}
	if resp.KeyId != response.KeyId {
		return fmt.Errorf("the KMS plugin encrypted with key %q, but its status reports key %q", resp.KeyId, response.KeyId)
	}
	made.envelope = envelope{keyID: resp.KeyId, source: resp.Ciphertext, annotations: resp.Annotations, sourceType: seedSource}
	if err := made.valid(); err != nil {
		return err
	}
	s.keep(made.id(), made.secret)
	s.current.Store(made)
	s.next = now.Add(pollInterval)
	return nil
}

func (s *kmsPlugin) keep(id string, secret []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.seeds) >= maxSeeds {
		clear(s.seeds)
	}
	s.seeds[id] = secret
}

// derivedKey derives the cipher for one value. info is random and is stored before the ciphertext.
func derivedKey(secret, info []byte) (gcm, error) {
	key, err := hkdf.Expand(sha256.New, secret, string(info), 32)
	if err != nil {
		return gcm{}, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return gcm{}, err
	}
	return newGCM(block)
}

const infoSize = 32

func (s *kmsPlugin) seal(dst, where, value []byte) ([]byte, error) {
	present := s.current.Load()
	if present == nil || time.Now().After(present.until) {
		return nil, errUnreachable
	}
	info := make([]byte, infoSize)
	rand.Read(info)
	own, err := derivedKey(present.secret, info)
	if err != nil {
		return nil, err
	}
	e := present.envelope
	if e.data, err = own.seal(info, where, value); err != nil {
		return nil, err
	}
	return e.append(dst), nil
}

func (s *kmsPlugin) open(where, sealed []byte) ([]byte, bool, error) {
	e, err := parseEnvelope(sealed)
	if err != nil {
		return nil, false, err
	}
	secret, err := s.secret(&e)
	if err != nil {
		return nil, false, err
	}
	var key gcm
	data := e.data
	if e.sourceType == seedSource {
		if len(data) < infoSize {
			return nil, false, errShort
		}
		key, err = derivedKey(secret, data[:infoSize])
		data = data[infoSize:]
	} else {
		block, failed := aes.NewCipher(secret)
		if failed != nil {
			return nil, false, failed
		}
		key, err = newGCM(block)
	}
	if err != nil {
		return nil, false, err
	}
	value, _, err := key.open(where, data)
	present := s.current.Load()
	return value, present != nil && e.keyID == present.keyID && e.sourceType == seedSource, err
}

// secret returns the decrypted DEK source of an envelope, from the cache or from the plugin.
func (s *kmsPlugin) secret(e *envelope) ([]byte, error) {
	id := e.id()
	s.mu.Lock()
	known, down := s.seeds[id], s.down
	s.mu.Unlock()
	switch {
	case known != nil:
		return known, nil
	case time.Now().Before(down):
		return nil, errUnreachable
	}
	ctx, cancel := s.call(context.Background())
	defer cancel()
	resp, err := s.client.Decrypt(ctx, &kms.DecryptRequest{Ciphertext: e.source, Uid: uuid.NewString(), KeyId: e.keyID, Annotations: e.annotations})
	if code := status.Code(err); code == codes.DeadlineExceeded || code == codes.Unavailable {
		s.mu.Lock()
		s.down = time.Now().Add(reloadInterval / 2)
		s.mu.Unlock()
		return nil, errUnreachable
	}
	if err != nil {
		return nil, fmt.Errorf("decrypt the DEK source with the KMS plugin: %w", err)
	}
	s.keep(id, resp.Plaintext)
	return resp.Plaintext, nil
}
