package images

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/distribution/reference"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
)

// records remembers who may use a cached image, in two kinds of files:
//
//	pulled-HASH    by image ID: for each repository, the grants of the pulls that succeeded
//	pulling-HASH   by image name: an empty file that is written before a pull starts
//
// An image with neither file was not pulled by the kubelet and is open to all pods. The second file
// closes the gap between the end of a pull and its record, even across a crash.
type records struct {
	dir string

	mu      sync.Mutex     // guards the files and pulling
	pulling map[string]int // number of running pulls by file
}

// record maps repositories to grants. A grant is anyone, the UID of a secret, or a hash of
// credentials. The UID keeps an image usable after its secret was rotated, and the hash makes it
// usable with a copy of the secret.
type record map[string][]string

const (
	anyone    = "*"
	maxGrants = 200 // per repository; the oldest are dropped, and their pods must pull again
)

func grants(c pullsecret.Credential) []string {
	if c.Secret == "" {
		return []string{anyone}
	}
	a := c.Auth
	return []string{"secret:" + string(c.Secret), "credentials:" + hash(fmt.Sprintf("%q", []string{a.Username, a.Password, a.Auth, a.IdentityToken}))}
}

func hash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

func (r *records) pulledFile(id string) string { return filepath.Join(r.dir, "pulled-"+hash(id)) }

func (r *records) pullingFile(image string) string {
	if name, err := reference.ParseDockerRef(image); err == nil {
		image = name.String()
	}
	return filepath.Join(r.dir, "pulling-"+hash(image))
}

func repository(image string) string {
	if name, err := reference.ParseNormalizedNamed(image); err == nil {
		return name.Name()
	}
	return image
}

// readLocked returns an image's record, and whether the kubelet pulled the image. A record that
// cannot be read grants nothing.
func (r *records) readLocked(id, image string) (_ record, pulled bool) {
	text, err := os.ReadFile(r.pulledFile(id))
	if errors.Is(err, fs.ErrNotExist) {
		_, err := os.Stat(r.pullingFile(image))
		return record{}, !errors.Is(err, fs.ErrNotExist)
	}
	var stored record
	if err != nil || json.Unmarshal(text, &stored) != nil || stored == nil {
		return record{}, true
	}
	return stored, true
}

func (r *records) writeLocked(id string, stored record) error {
	text, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	return disk.ReplaceFile(r.pulledFile(id), text, 0o600)
}

// allows reports whether a pod with these credentials may use a cached image under this name.
func (r *records) allows(id, image string, credentials []pullsecret.Credential) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	stored, pulled := r.readLocked(id, image)
	held := []string{anyone}
	for _, c := range credentials {
		held = append(held, grants(c)...)
	}
	return !pulled || slices.ContainsFunc(stored[repository(image)], func(g string) bool { return slices.Contains(held, g) })
}

// begin records that a pull starts. cached is the image that has this name now, or nil.
func (r *records) begin(image string, cached *cri.Image) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := os.MkdirAll(r.dir, 0o700); err != nil {
		return err
	}
	// An interrupted pull may have left the image without a record. Give it one now, because end
	// removes the file that protects it.
	if cached != nil {
		if stored, pulled := r.readLocked(cached.Id, image); pulled && len(stored) == 0 {
			if err := r.writeLocked(cached.Id, stored); err != nil {
				return err
			}
		}
	}
	file := r.pullingFile(image)
	if err := disk.ReplaceFile(file, nil, 0o600); err != nil {
		return err
	}
	r.pulling[file]++
	return nil
}

// end records that a pull is over. Unless its outcome is settled, the image stays protected.
func (r *records) end(image string, settled bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	file := r.pullingFile(image)
	if r.pulling[file]--; r.pulling[file] > 0 {
		return
	}
	delete(r.pulling, file)
	if settled {
		_ = os.Remove(file) // If it stays, the only effect is one more pull.
	}
}

// add records a successful pull.
func (r *records) add(id, image string, c pullsecret.Credential) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	stored, _ := r.readLocked(id, image)
	name, added := repository(image), grants(c)
	list := append(slices.DeleteFunc(stored[name], func(g string) bool { return slices.Contains(added, g) }), added...)
	stored[name] = list[max(len(list)-maxGrants, 0):]
	return r.writeLocked(id, stored)
}

// prune removes the records of images that the runtime no longer has.
func (r *records) prune(ctx context.Context, runtime cri.ImageServiceClient) error {
	r.mu.Lock() // Held while listing, so that no record is added for an image that the list misses.
	defer r.mu.Unlock()
	list, err := runtime.ListImages(ctx, &cri.ListImagesRequest{})
	if err != nil {
		return fmt.Errorf("list images: %w", err)
	}
	keep := map[string]bool{}
	for _, image := range list.Images {
		keep[r.pulledFile(image.Id)] = true
	}
	files, err := filepath.Glob(filepath.Join(r.dir, "pulled-*"))
	for _, file := range files {
		if !keep[file] {
			err = errors.Join(err, os.Remove(file))
		}
	}
	return err
}
