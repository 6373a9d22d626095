// Package clusterapi holds the types and the client of the routes by which masters report on
// themselves and change the store's membership. The routes are on the API port, and need permission
// for their non-resource URLs.
package clusterapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/release"
)

// The routes.
const (
	// SelfPath returns the Report of the master that receives the request.
	SelfPath = "/xebec/v1/self"
	// MastersPath returns all Masters. POST, with a Change, changes the store's membership.
	MastersPath = "/xebec/v1/masters"
	// FormatPath, with POST, activates the newest format that all masters support, and returns it.
	FormatPath = "/xebec/v1/format"
)

// Master is a master as its peers see it.
type Master struct {
	ID         uint64   `json:"id,string"` // of its store member; 0 with an external store
	Name       string   `json:"name"`      // empty if it has never started
	Address    string   `json:"address"`   // of its API, host:port
	Learner    bool     `json:"learner,omitempty"`
	PeerURLs   []string `json:"peerURLs,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
	// Report is nil if the master did not respond, and Error then has the reason.
	Report *Report `json:"report,omitempty"`
	Error  string  `json:"error,omitempty"`
}

// Healthy reports whether the master's member can be part of a quorum: it responds, and has not
// withdrawn for a stalled disk.
func (m Master) Healthy() bool { return m.Report != nil && !m.Report.Withdrawn }

// Report is the status that a master reports for itself.
type Report struct {
	ID         uint64             `json:"id,string"`
	Leader     uint64             `json:"leader,string"` // 0: none known
	Revision   int64              `json:"revision"`
	NotReady   string             `json:"notReady,omitempty"` // why the API is not ready
	BacksUp    bool               `json:"backsUp,omitempty"`  // it writes backups whenever it leads
	Backup     string             `json:"backup,omitempty"`   // what can be restored; only the leader reports it
	Components []component.Status `json:"components"`
	Alarms     []Alarm            `json:"alarms,omitempty"` // of all members

	DiskStalled string `json:"diskStalled,omitempty"` // what the member waits for
	// Withdrawn tells that the master leaves clients, controllers and scheduling to the others,
	// because of its disk.
	Withdrawn bool `json:"withdrawn,omitempty"`

	// These let `xebec recover` compare the masters' data and the backup. Older releases omit them.
	Epoch     int64  `json:"epoch,omitempty"`
	LastIndex uint64 `json:"lastIndex,omitempty"`
	LastTerm  uint64 `json:"lastTerm,omitempty"`
	Archive   string `json:"archive,omitempty"`

	// Build and Format are zero for masters that predate `xebec upgrade`.
	Build  release.Build `json:"build,omitzero"`
	Format int           `json:"format,omitempty"` // the active one

	APIAddress      netip.Addr `json:"apiAddress,omitzero"` // the floating address that it is a candidate for
	HoldsAPIAddress bool       `json:"holdsAPIAddress,omitempty"`

	PodRanges [2]netip.Prefix `json:"podRanges,omitzero"` // the second is that of the other IP family
}

// The actions of a Change.
const (
	AddLearner = "add-learner"
	AddVoter   = "add-voter"
	Promote    = "promote"
	Remove     = "remove"
)

// Change is a change of the store's membership. The response is the Change with ID filled in.
type Change struct {
	Action   string   `json:"action"`
	ID       uint64   `json:"id,string"`
	PeerURLs []string `json:"peerURLs,omitempty"`
}

// ErrUnsupported means that the master does not serve these routes.
var ErrUnsupported = errors.New("the API server is not a Xebec master of this release: restart masters that still run an older one")

const timeout = 20 * time.Second

// Masters lists the masters. It works without a quorum.
func Masters(ctx context.Context, k kubernetes.Interface) (list []Master, err error) {
	err = call(ctx, k, http.MethodGet, MastersPath, nil, &list)
	return list, err
}

// Apply makes a change, and returns the ID of the member.
func Apply(ctx context.Context, k kubernetes.Interface, c Change) (uint64, error) {
	body, err := json.Marshal(c)
	if err == nil {
		err = call(ctx, k, http.MethodPost, MastersPath, body, &c)
	}
	return c.ID, err
}

// Finalize activates the newest format, and returns the active one.
func Finalize(ctx context.Context, k kubernetes.Interface) (format int, err error) {
	err = call(ctx, k, http.MethodPost, FormatPath, nil, &format)
	return format, err
}

func call(ctx context.Context, k kubernetes.Interface, method, path string, body []byte, response any) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result := k.Discovery().RESTClient().Verb(method).AbsPath(path).SetHeader("Accept", "application/json").Body(body).Do(ctx)
	text, err := result.Raw()
	switch {
	case apierrors.IsNotFound(err):
		return ErrUnsupported
	case err != nil && len(text) > 0 && !json.Valid(text):
		return fmt.Errorf("%.500s", strings.TrimSpace(string(text)))
	case err != nil:
		return result.Error() // with the message of the Status
	}
	return json.Unmarshal(text, response)
}
