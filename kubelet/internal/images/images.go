// Package images makes container images available to pods.
//
// [Puller.Ensure] applies the pull policy, tries the matching credentials and limits how many pulls
// run at once. It also remembers which credentials an image was pulled with. A pod that has none of
// them cannot use the cached copy of a private image, and must pull it with its own.
package images

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/distribution/reference"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/internal/credentialprovider"
	"github.com/xebec-io/xebec/kubelet/internal/pullsecret"
	"github.com/xebec-io/xebec/kubelet/plan"
)

// Config configures a Puller.
type Config struct {
	Runtime      cri.ImageServiceClient
	Dir          string // for the pull records
	MaxParallel  int
	DockerConfig string // path of the node's own credentials; the file need not exist
	Providers    []*credentialprovider.Plugin
	API          typedcorev1.SecretsGetter // has the credentials of the cluster
}

// Puller pulls images. It is safe for concurrent use.
type Puller struct {
	config  Config
	slots   chan struct{} // holds one element for each running pull
	records records
	cluster clusterCredentials
}

// New returns a Puller.
func New(c Config) *Puller {
	return &Puller{
		config: c, slots: make(chan struct{}, c.MaxParallel),
		records: records{dir: c.Dir, pulling: map[string]int{}}, cluster: clusterCredentials{api: c.API},
	}
}

// Request asks for an image on behalf of a pod.
type Request struct {
	Image   string
	Policy  corev1.PullPolicy
	Sandbox *cri.PodSandboxConfig
	// Secrets returns the pod's pull secrets. It is called at most once, and only if they are
	// needed.
	Secrets func() *pullsecret.Keyring
	// Event records an event for the pod.
	Event func(kind, reason, message string)
}

// Error says why an image is not available.
type Error struct {
	Reason string // for the container's status
	Err    error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Ensure returns the image, pulling it if necessary. Its error is an [*Error].
//
// An image imported from an archive is pinned and satisfies every pull policy, because no registry
// has it. This differs from upstream, where the Always policy (the default for the latest tag)
// makes imported images unusable.
func (p *Puller) Ensure(ctx context.Context, r Request) (*cri.Image, error) {
	if _, err := reference.ParseAnyReference(r.Image); err != nil {
		return nil, &Error{"InvalidImageName", fmt.Errorf("couldn't parse image name %q: %w", r.Image, err)}
	}
	image, err := p.lookUp(ctx, r.Image)
	if err != nil {
		return nil, &Error{"ImageInspectError", err}
	}
	var credentials []pullsecret.Credential
	usable := image != nil && (image.Pinned || r.Policy != corev1.PullAlways && p.records.allows(image.Id, r.Image, nil))
	if !usable {
		credentials = r.Secrets().Lookup(r.Image)
		usable = image != nil && r.Policy != corev1.PullAlways && p.records.allows(image.Id, r.Image, credentials)
	}
	if usable {
		r.Event(corev1.EventTypeNormal, "Pulled", fmt.Sprintf("Container image %q already present on machine and can be accessed by the pod", r.Image))
		return image, nil
	}
	if r.Policy == corev1.PullNever {
		// The message does not reveal whether another pod has pulled the image.
		return nil, &Error{"ErrImageNeverPull", fmt.Errorf("container image %q is not present with pull policy of Never", r.Image)}
	}
	if image, err = p.pull(ctx, r, image, append(credentials, p.nodeCredentials(ctx, r)...)); err != nil {
		return nil, &Error{plan.ReasonPull, fmt.Errorf("pull image %q: %w", r.Image, err)}
	}
	return image, nil
}

// lookUp returns a cached image, or nil.
func (p *Puller) lookUp(ctx context.Context, name string) (*cri.Image, error) {
	response, err := p.config.Runtime.ImageStatus(ctx, &cri.ImageStatusRequest{Image: &cri.ImageSpec{Image: name, UserSpecifiedImage: name}})
	if err != nil {
		return nil, fmt.Errorf("look up image %q: %w", name, err)
	}
	return response.Image, nil
}

// nodeCredentials returns the credentials that every pod on the node may use. A source that fails
// is reported and skipped, since the image may not need it.
func (p *Puller) nodeCredentials(ctx context.Context, r Request) []pullsecret.Credential {
	var keyring pullsecret.Keyring
	text, err := os.ReadFile(p.config.DockerConfig)
	if err == nil {
		err = keyring.AddConfig(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.Event(corev1.EventTypeWarning, "FailedToRetrieveImageCredentials", fmt.Sprintf("read %s: %v", p.config.DockerConfig, err))
	}
	for _, plugin := range p.config.Providers {
		if err := plugin.Provide(ctx, r.Image, &keyring); err != nil {
			r.Event(corev1.EventTypeWarning, "FailedToRetrieveImageCredentials", err.Error())
		}
	}
	if err := p.cluster.addTo(ctx, &keyring); err != nil {
		r.Event(corev1.EventTypeWarning, "FailedToRetrieveImageCredentials", err.Error())
	}
	return keyring.Lookup(r.Image)
}

// pull tries each credential in turn, or pulls anonymously if there is none. cached may be nil.
func (p *Puller) pull(ctx context.Context, r Request, cached *cri.Image, credentials []pullsecret.Credential) (*cri.Image, error) {
	r.Event(corev1.EventTypeNormal, "Pulling", fmt.Sprintf("Pulling image %q", r.Image))
	queued := time.Now()
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	start := time.Now()
	if err := p.records.begin(r.Image, cached); err != nil {
		return nil, fmt.Errorf("record the pull: %w", err)
	}
	settled := false // the runtime has either not stored the image, or it has a record
	defer func() { p.records.end(r.Image, settled) }()

	if len(credentials) == 0 {
		credentials = []pullsecret.Credential{{}}
	}
	var errs []error
	for _, c := range credentials {
		pulled, err := p.config.Runtime.PullImage(ctx, &cri.PullImageRequest{
			Image: &cri.ImageSpec{Image: r.Image, UserSpecifiedImage: r.Image}, Auth: c.Auth, SandboxConfig: r.Sandbox,
		})
		if err != nil && (ctx.Err() != nil || status.Code(err) == codes.Unavailable) {
			return nil, err
		}
		if err != nil {
			errs = append(errs, err)
			continue
		}
		image, err := p.lookUp(ctx, pulled.ImageRef)
		if err != nil {
			return nil, err
		}
		if image == nil {
			return nil, errors.New("the image was removed right after the pull")
		}
		if err := p.records.add(image.Id, r.Image, c); err != nil {
			return nil, fmt.Errorf("record the pull: %w", err)
		}
		settled = true
		r.Event(corev1.EventTypeNormal, "Pulled", fmt.Sprintf("Successfully pulled image %q in %s (%s including waiting). Image size: %d bytes.",
			r.Image, time.Since(start).Round(time.Millisecond), time.Since(queued).Round(time.Millisecond), image.Size))
		if err := p.records.prune(ctx, p.config.Runtime); err != nil && ctx.Err() == nil {
			r.Event(corev1.EventTypeWarning, "FailedToPruneImageRecords", err.Error())
		}
		return image, nil
	}
	settled = true
	return nil, errors.Join(errs...)
}
