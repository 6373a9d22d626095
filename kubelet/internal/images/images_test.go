package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
)

// runtime pulls any image. One with "private" in its name needs the password "right". An image's ID
// is the last element of its name.
type runtime struct {
	cri.ImageServiceClient
	afterPull func() error

	mu     sync.Mutex
	images map[string]bool
	pulls  int
}

func (r *runtime) ImageStatus(_ context.Context, req *cri.ImageStatusRequest, _ ...grpc.CallOption) (*cri.ImageStatusResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if id := filepath.Base(req.Image.Image); r.images[id] {
		return &cri.ImageStatusResponse{Image: &cri.Image{Id: id}}, nil
	}
	return &cri.ImageStatusResponse{}, nil
}

func (r *runtime) ListImages(context.Context, *cri.ListImagesRequest, ...grpc.CallOption) (*cri.ListImagesResponse, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := &cri.ListImagesResponse{}
	for id := range r.images {
		list.Images = append(list.Images, &cri.Image{Id: id})
	}
	return list, nil
}

func (r *runtime) PullImage(_ context.Context, req *cri.PullImageRequest, _ ...grpc.CallOption) (*cri.PullImageResponse, error) {
	if strings.Contains(req.Image.Image, "private") && req.Auth.GetPassword() != "right" {
		return nil, errors.New("unauthorized")
	}
	r.mu.Lock()
	r.images[filepath.Base(req.Image.Image)] = true
	r.pulls++
	r.mu.Unlock()
	return &cri.PullImageResponse{ImageRef: req.Image.Image}, r.afterPull()
}

// secrets is an API that responds with an error, or with a config.json if it has one.
type secrets struct {
	typedcorev1.SecretInterface
	config []byte
	err    error
}

func (s *secrets) Secrets(string) typedcorev1.SecretInterface { return s }

func (s *secrets) Get(_ context.Context, name string, _ metav1.GetOptions) (*corev1.Secret, error) {
	if s.config == nil && s.err == nil {
		return nil, apierrors.NewNotFound(corev1.Resource("secrets"), name)
	}
	return &corev1.Secret{ObjectMeta: metav1.ObjectMeta{UID: "cluster"}, Data: map[string][]byte{corev1.DockerConfigJsonKey: s.config}}, s.err
}

func setUp(t *testing.T) (*runtime, Config) {
	r := &runtime{images: map[string]bool{"preloaded": true}, afterPull: func() error { return nil }}
	return r, Config{Runtime: r, API: &secrets{}, Dir: t.TempDir(), MaxParallel: 2, DockerConfig: filepath.Join(t.TempDir(), "config.json")}
}

func dockerConfig(password string) []byte {
	return fmt.Appendf(nil, `{"auths": {"r.test": {"username": "u", "password": %q}}}`, password)
}

// ensure asks for an image with a secret given as UID:PASSWORD, and returns the error's reason.
func ensure(t *testing.T, p *Puller, image string, policy corev1.PullPolicy, secret string) string {
	var keyring pullsecret.Keyring
	if uid, password, ok := strings.Cut(secret, ":"); ok {
		err := keyring.Add(&corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{UID: types.UID(uid)}, Data: map[string][]byte{corev1.DockerConfigJsonKey: dockerConfig(password)},
		})
		if err != nil {
			t.Error(err)
		}
	}
	_, err := p.Ensure(t.Context(), Request{
		Image: image, Policy: policy, Secrets: func() *pullsecret.Keyring { return &keyring }, Event: func(_, _, _ string) {},
	})
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

func TestCachedPrivateImageNeedsCredentials(t *testing.T) {
	r, config := setUp(t)
	for _, step := range []struct {
		name, image    string
		policy         corev1.PullPolicy
		secret, reason string
		pulls          int
	}{
		{"the owner pulls", "r.test/private", "IfNotPresent", "a:right", "", 1},
		{"no secret", "r.test/private", "IfNotPresent", "", "ErrImagePull", 1},
		{"no secret and no pull", "r.test/private", "Never", "", "ErrImageNeverPull", 1},
		{"a wrong secret", "r.test/private", "IfNotPresent", "b:wrong", "ErrImagePull", 1},
		{"another name for the image", "other.test/private", "Never", "", "ErrImageNeverPull", 1},
		{"a copy of the secret", "r.test/private", "Never", "c:right", "", 1},
		{"the rotated secret", "r.test/private", "Never", "a:rotated", "", 1},
		{"Always", "r.test/private", "Always", "a:right", "", 2},
		{"a public image", "r.test/public", "IfNotPresent", "", "", 3},
		{"is open to all", "r.test/public", "Never", "b:wrong", "", 3},
		{"as is a preloaded one", "r.test/preloaded", "Never", "", "", 3},
		{"an invalid name", "r.test/No Name", "IfNotPresent", "", "InvalidImageName", 3},
	} {
		// Each step has a new Puller, as after a kubelet restart.
		if got := ensure(t, New(config), step.image, step.policy, step.secret); got != step.reason || r.pulls != step.pulls {
			t.Errorf("%s: reason %q after %d pulls, want %q after %d", step.name, got, r.pulls, step.reason, step.pulls)
		}
	}

	delete(r.images, "private")
	ensure(t, New(config), "r.test/public", "Always", "")
	if files, err := os.ReadDir(config.Dir); err != nil || len(files) != 1 {
		t.Errorf("want only the record of the public image: %v, %v", files, err)
	}
}

func TestInterruptedPullLeavesImageProtected(t *testing.T) {
	r, config := setUp(t)
	r.afterPull = func() error { return status.Error(codes.Unavailable, "connection lost") }
	for i, secret := range []string{"a:right", "", ""} {
		if got := ensure(t, New(config), "r.test/private", "IfNotPresent", secret); got != "ErrImagePull" {
			t.Errorf("attempt %d: reason %q", i, got)
		}
	}
}

func TestNodeCredentialsServeAllPods(t *testing.T) {
	_, config := setUp(t)
	if err := os.WriteFile(config.DockerConfig, dockerConfig("right"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := ensure(t, New(config), "r.test/private", "IfNotPresent", "a:wrong") + ensure(t, New(config), "r.test/private", "Never", ""); got != "" {
		t.Error(got)
	}
}

func TestClusterCredentials(t *testing.T) {
	_, config := setUp(t)
	p, api := New(config), config.API.(*secrets)
	down := errors.New("connection refused")
	for _, step := range []struct {
		name    string
		api     secrets
		pulls   bool
		warning string
	}{
		{"an earlier master", secrets{err: apierrors.NewForbidden(corev1.Resource("secrets"), "", down)}, false, ""},
		{"never read", secrets{err: down}, false, "connection refused"},
		{"set", secrets{config: dockerConfig("right")}, true, ""},
		{"remembered", secrets{err: down}, true, ""},
		{"deleted", secrets{}, false, ""},
		{"forgotten", secrets{err: down}, false, "connection refused"},
		{"an auth without a user", secrets{config: []byte(`{"auths": {"r.test": {"auth": "cmlnaHQ="}}}`)}, false, "no valid .dockerconfigjson"},
	} {
		*api = step.api
		var warning string
		_, err := p.Ensure(t.Context(), Request{
			Image: "r.test/private", Policy: "Always", Secrets: func() *pullsecret.Keyring { return new(pullsecret.Keyring) },
			Event: func(kind, _, message string) {
				if kind == corev1.EventTypeWarning {
					warning = message
				}
			},
		})
		if (err == nil) != step.pulls || (warning == "") != (step.warning == "") || !strings.Contains(warning, step.warning) {
			t.Errorf("%s: error %v and warning %q", step.name, err, warning)
		}
	}
	if got := ensure(t, p, "r.test/private", "Never", ""); got != "" {
		t.Errorf("the pulled image is not open to all pods: %s", got)
	}
}

func TestParallelPullsAreBounded(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		r, config := setUp(t)
		r.afterPull = func() error { time.Sleep(time.Minute); return nil }
		p, start := New(config), time.Now()
		var pods sync.WaitGroup
		for i := range 5 {
			pods.Go(func() { ensure(t, p, fmt.Sprint("r.test/app", i), "IfNotPresent", "") })
		}
		pods.Wait()
		if took := time.Since(start); took != 3*time.Minute {
			t.Errorf("five pulls of a minute, two at a time, took %s", took)
		}
	})
}
