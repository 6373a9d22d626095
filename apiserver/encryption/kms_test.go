package encryption

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	kms "k8s.io/kms/apis/v2"

	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
)

// keeper is a fake KMS whose keys are letters.
type keeper struct {
	kms.UnimplementedKeyManagementServiceServer
	mu        sync.Mutex
	key       string
	decrypted int
}

func (k *keeper) Status(context.Context, *kms.StatusRequest) (*kms.StatusResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return &kms.StatusResponse{Version: "v2", Healthz: "ok", KeyId: k.key}, nil
}

func (k *keeper) turn(text []byte, key string) []byte {
	out := bytes.Clone(text)
	for i := range out {
		out[i] ^= key[0]
	}
	return out
}

func (k *keeper) Encrypt(_ context.Context, r *kms.EncryptRequest) (*kms.EncryptResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return &kms.EncryptResponse{Ciphertext: k.turn(r.Plaintext, k.key), KeyId: k.key, Annotations: map[string][]byte{"key.example.com": []byte(k.key)}}, nil
}

func (k *keeper) Decrypt(_ context.Context, r *kms.DecryptRequest) (*kms.DecryptResponse, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.decrypted++
	if string(r.Annotations["key.example.com"]) != r.KeyId {
		return nil, errors.New("the annotations are not those of the encryption")
	}
	return &kms.DecryptResponse{Plaintext: k.turn(r.Ciphertext, r.KeyId)}, nil
}

// serve returns the endpoint of a service, and how to stop it.
func (k *keeper) serve(t *testing.T, socket string) (stop func()) {
	t.Helper()
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	kms.RegisterKeyManagementServiceServer(server, k)
	ended := make(chan struct{})
	go func() { defer close(ended); server.Serve(listener) }()
	stop = sync.OnceFunc(func() { server.Stop(); <-ended })
	t.Cleanup(stop)
	return stop
}

func TestKeyManagementService(t *testing.T) {
	dir, err := os.MkdirTemp("", "kms") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "s")
	k := &keeper{key: "A"}
	stop := k.serve(t, socket)
	text := config("secrets", "{kms: {apiVersion: v2, name: k, endpoint: 'unix://"+socket+"', timeout: 1m}}")
	store := storagetest.New(t)

	v := open(t, store, text)
	defer v.kms.close()
	put(t, v, secret, "one")
	put(t, v, secret+"2", "two")
	if get(t, v, secret) != "one" || k.decrypted != 0 {
		t.Errorf("its own values cost %d calls", k.decrypted)
	}

	other := open(t, store, text) // another master, which has another seed
	defer other.kms.close()
	if get(t, other, secret) != "one" || get(t, other, secret+"2") != "two" || k.decrypted != 1 {
		t.Errorf("another master's values cost %d calls", k.decrypted)
	}
	if outdated, err := other.Outdated(t.Context(), secret); outdated || err != nil {
		t.Errorf("they are outdated: %v, %v", outdated, err)
	}

	k.mu.Lock()
	k.key = "B"
	k.mu.Unlock()
	for _, s := range v.kms.known {
		if err := s.refresh(t.Context(), time.Now().Add(2*pollInterval)); err != nil {
			t.Fatal(err)
		}
	}
	if outdated, err := v.Outdated(t.Context(), secret); !outdated || err != nil {
		t.Errorf("under the service's new key they are outdated: %v, %v", outdated, err)
	}

	stop()
	if get(t, v, secret) != "one" {
		t.Error("without the service, what was read before cannot be read")
	}
	for _, s := range v.kms.known {
		s.timeout = time.Millisecond
		if s.refresh(t.Context(), time.Now().Add(10*pollInterval)) == nil {
			t.Error("nobody notices that the service is gone")
		}
	}
}

// What kube-apiserver 1.37 stored is read. The file has values that its own packages encrypted,
// with keyA and under the key secret.
func TestValuesOfKubernetes(t *testing.T) {
	dir, err := os.MkdirTemp("", "kms")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	(&keeper{key: "B"}).serve(t, filepath.Join(dir, "s"))
	store := storagetest.New(t)
	v := open(t, store, config("secrets", keyed("secretbox", "k", keyA), keyed("aesgcm", "k", keyA), keyed("aescbc", "k", keyA),
		"{kms: {apiVersion: v2, name: k, endpoint: 'unix://"+filepath.Join(dir, "s")+"', timeout: 1m}}"))
	defer v.kms.close()
	text, err := os.ReadFile("testdata/kube-apiserver.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		name, encoded, _ := strings.Cut(strings.TrimSpace(line), " ")
		stored, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil {
			t.Fatal(err)
		}
		put(t, store, secret, string(stored))
		if got := get(t, v, secret); got != "written by kube-apiserver" {
			t.Errorf("%s: it reads %q", name, got)
		}
	}
}
