// Package transfer is the protocol by which a master moves patches of package tree out of and into
// a node's volumes. The master has a [Client]. The driver serves [Handler] on a socket, which the
// node's process makes a route of the kubelet's port.
//
// Only masters make requests. So a node has no key, no access to the backup target, and no way to
// ask for data, and two nodes need not reach each other.
//
// A copy is a volume whose name ends in ".copy" until it is committed. Only a copy can be written to.
// A generation is a random name for one state of it: the source keeps the listing under that name,
// and the copy accepts a patch only if it starts at its own generation.
package transfer

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/xebec-io/xebec/addons/volumes/internal/pool"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// Path, followed by an operation, is the route. Its method is POST, so it takes the same permission
// as a command in the driver's pod.
const Path = "/xebec/v1/volumes/"

// CopySuffix ends the name of a copy.
const CopySuffix = ".copy"

// Both headers hold JSON, which leaves the bodies to streams.
const (
	requestHeader  = "Xebec-Request"
	responseHeader = "Xebec-Response"
)

// Operation names what a request does.
type Operation string

// The operations on any volume.
const (
	// Stat succeeds if the node has the volume.
	Stat Operation = "stat"
	// Send responds with the patch from Base to Next.
	Send Operation = "send"
	// Rebase stores the request's body as the listing of Next.
	Rebase Operation = "rebase"
	// Hold keeps the volume's page cache until the response is closed, also when its pods stop.
	Hold Operation = "hold"
)

// The operations on a copy.
const (
	// Prepare creates or expands the copy as the body, a CSI CreateVolumeRequest, says.
	Prepare Operation = "prepare"
	// Inspect responds as Prepare does, but changes no size.
	Inspect Operation = "inspect"
	// Receive applies the body, which is the patch from Base to Next.
	Receive Operation = "receive"
	// List responds with the listing of what is on the disk, and calls that generation Next.
	List Operation = "list"
	// Commit makes the copy an ordinary volume.
	Commit Operation = "commit"
)

// Mode says how [Send] treats a volume's writers.
type Mode string

// The modes.
const (
	// Live ignores them.
	Live Mode = "live"
	// Snapshot freezes the volume if it can, and collects the patch on the node's disk, so that writers
	// do not wait for the network. The response begins when the volume is thawed.
	Snapshot Mode = "snapshot"
	// Stopped fails with [pool.ErrInUse] while a pod has the volume.
	Stopped Mode = "stopped"
)

// Volume says which volume is meant, and how it is used.
type Volume struct {
	Handle       string   `json:"handle"`
	Block        bool     `json:"block,omitempty"`
	MountOptions []string `json:"mountOptions,omitempty"`
	// Peer names the series of listings that a source keeps for one destination.
	Peer string `json:"peer,omitempty"`
}

// Request has the parameters of all operations.
type Request struct {
	Volume
	// These are generations. An empty Base stands for an empty tree. A source drops all other listings.
	Base string `json:"base,omitempty"`
	Next string `json:"next,omitempty"`
	Keep string `json:"keep,omitempty"`

	Mode     Mode          `json:"mode,omitempty"`
	MaxPause time.Duration `json:"maxPause,omitempty"`

	// Atomic makes [Receive] store the whole patch before it changes the copy, and read the changes back.
	Atomic bool             `json:"atomic,omitempty"`
	Moment volumeapi.Moment `json:"moment,omitzero"`
}

// Response describes a copy, or the patch in the body.
type Response struct {
	pool.CopyState
	// Bytes is the size of the copy after [Prepare], and that of the patch after [Receive].
	Bytes int64 `json:"bytes,omitempty"`
}

var (
	// ErrOtherBase means that a source has no listing of the base, or that a copy is not in that state.
	ErrOtherBase = errors.New("the source and the copy have no state in common")
	// ErrRejected means that repeating the request will not help.
	ErrRejected = errors.New("rejected")
	// ErrUnreachable means that no response came from the driver.
	ErrUnreachable = errors.New("its volume driver does not respond")
	// ErrOnlyDriverDown is [ErrUnreachable] on a node whose own process responds.
	ErrOnlyDriverDown = fmt.Errorf("%w", ErrUnreachable)
)

// statuses has the errors that a client can tell apart.
var statuses = map[int]error{
	http.StatusGone: pool.ErrNotFound, http.StatusLocked: pool.ErrInUse, http.StatusInsufficientStorage: pool.ErrNoSpace,
	http.StatusPreconditionFailed: ErrOtherBase, http.StatusUnprocessableEntity: ErrRejected, http.StatusBadGateway: ErrOnlyDriverDown,
}

// classified has the text of one error, and matches another.
type classified struct {
	text string
	kind error
}

func (e classified) Error() string { return e.text }
func (e classified) Unwrap() error { return e.kind }

// Reject returns an error with the text of err that matches [ErrRejected].
func Reject(err error) error { return classified{err.Error(), ErrRejected} }
