// Package agent is the part of an upgrade that runs on each host: it stages a program, keeps the old
// one, and starts a watchdog that switches to the new one and returns to the old one if the host does
// not become healthy.
//
// An [Agent] carries out one [Request] at a time on a [Machine]. Requests reach it as JSON: on the
// standard input of `xebec upgrade-step`, or over HTTP ([Handler]). The two ends are usually
// different builds, so fields and actions may be added but never changed. docs/reference/format/upgrade.md
// describes the files.
//
// Every request can be repeated. The order of hosts and all policy are left to package upgrade.
package agent

import (
	"path"
	"time"

	"github.com/xebec-io/xebec/internal/apis/clusterlock"
	"github.com/xebec-io/xebec/internal/release"
)

// Action is what a Request asks for.
type Action string

// Actions on any host.
const (
	// Inspect returns Status.
	Inspect Action = "inspect"
	// Stage returns Staged if the host has a copy of File, and nothing if it must be uploaded first.
	Stage Action = "stage"
	// Upload writes Data at Offset of the file that the next Stage looks at.
	Upload Action = "upload"
	// Switch starts Order, or continues it if it was interrupted, and returns Attempt at once.
	Switch Action = "switch"
	// Unstage deletes the staged programs.
	Unstage Action = "unstage"
	// Finalize also deletes the program that a rollback would return to.
	Finalize Action = "finalize"
)

// Actions on the cluster, which any master carries out.
const (
	// Survey returns Cluster.
	Survey Action = "survey"
	// Lock takes or renews the cluster's lock for Holder. It returns Rival if another has it.
	Lock   Action = "lock"
	Unlock Action = "unlock"
	// UpdateAddons and RestoreAddons change the add-ons that run none of Builds, and return Pending.
	UpdateAddons  Action = "update-addons"
	RestoreAddons Action = "restore-addons"
	// FinalizeCluster activates the newest format and drops old permissions. It returns Cluster, and in
	// Pending why some were kept.
	FinalizeCluster Action = "finalize-cluster"
)

// Request is one call to an Agent.
type Request struct {
	Action Action   `json:"action"`
	File   File     `json:"file,omitzero"`
	Offset int64    `json:"offset,omitempty"`
	Data   []byte   `json:"data,omitempty"`
	Order  Order    `json:"order,omitzero"`
	Holder string   `json:"holder,omitempty"`
	Builds []string `json:"builds,omitempty"`
}

// ChunkSize is the most Data in one Request.
const ChunkSize = 8 << 20

// Response is the result of a Request.
type Response struct {
	Error   string             `json:"error,omitempty"`
	Status  *Status            `json:"status,omitempty"`
	Staged  *release.Build     `json:"staged,omitempty"`
	Attempt *Attempt           `json:"attempt,omitempty"`
	Cluster *Cluster           `json:"cluster,omitempty"`
	Rival   *clusterlock.Rival `json:"rival,omitempty"`
	// RemoteRun, in the response to Lock, is the run over SSH that has locked this host.
	RemoteRun string `json:"remoteRun,omitempty"`
	Pending   string `json:"pending,omitempty"` // the add-ons that are still rolling out
}

// File identifies a program's file.
type File struct {
	Build  string `json:"build"`
	SHA256 string `json:"sha256"`
	Size   int64  `json:"size"`
}

// Order tells a host to run a program that it has staged or kept.
type Order struct {
	ID         string        `json:"id"` // tells a repeated request from a new attempt
	Build      string        `json:"build"`
	Generation int           `json:"generation"`
	Rollback   bool          `json:"rollback,omitempty"`
	Timeout    time.Duration `json:"timeout"` // for each service to become healthy
	// Unhealthy names the services that were not healthy before. They are restarted first, and the
	// attempt goes on if they stay unhealthy.
	Unhealthy []string `json:"unhealthy,omitempty"`
}

// Phase is the progress of an Attempt.
type Phase string

// An attempt goes from Switching to Done, or through Undoing to Undone or Stuck.
const (
	Switching Phase = "switching"
	Done      Phase = "done"
	Undoing   Phase = "undoing"
	Undone    Phase = "undone" // the old program runs again and is healthy
	Stuck     Phase = "stuck"  // the old program is installed again, but is not healthy either
)

// Attempt is an Order with its progress.
type Attempt struct {
	Order
	From     release.Build `json:"from"`
	Watchdog string        `json:"watchdog"` // the build that carries it out
	Phase    Phase         `json:"phase"`
	Starts   int           `json:"starts,omitempty"`   // of the watchdog
	Verified []string      `json:"verified,omitempty"` // the services that are healthy on Build
	Error    string        `json:"error,omitempty"`
}

// Running reports whether there is an attempt that has not ended.
func (a *Attempt) Running() bool { return a != nil && (a.Phase == Switching || a.Phase == Undoing) }

// State is what a host remembers.
type State struct {
	// Generation numbers the cluster's upgrades. It is that of the last one that this host completed.
	Generation int `json:"generation,omitempty"`
	// Previous is what the host ran before that upgrade. It is nil after a rollback or Finalize.
	Previous *release.Build `json:"previous,omitempty"`
	// PreviousHasAgent is false if that program predates this package.
	PreviousHasAgent bool     `json:"previousHasAgent,omitempty"`
	Finalized        bool     `json:"finalized,omitempty"`
	Attempt          *Attempt `json:"attempt,omitempty"` // the last one
}

// Status is what a host runs.
type Status struct {
	State
	Arch      string          `json:"arch"`
	Installed string          `json:"installed"` // the build that the services would run after a restart
	Services  []ServiceStatus `json:"services"`
}

// ServiceStatus is the state of a master's or node's process.
type ServiceStatus struct {
	Host    string        `json:"host"`
	Master  bool          `json:"master,omitempty"`
	Build   release.Build `json:"build"`             // zero if it is not running
	Problem string        `json:"problem,omitempty"` // why it is not healthy
}

// Name returns the name of the service in Order.Unhealthy and in messages.
func (s ServiceStatus) Name() string {
	if s.Master {
		return "the master " + s.Host
	}
	return "the node " + s.Host
}

// Cluster is what the API knows about the hosts.
type Cluster struct {
	Format  int      `json:"format"`  // the active one
	Masters []Member `json:"masters"` // empty if the masters are too old to list themselves
	Nodes   []Member `json:"nodes"`
}

// Member is a master or a node.
type Member struct {
	Name   string        `json:"name"`
	Build  release.Build `json:"build"` // zero if it does not report one
	Ready  bool          `json:"ready,omitempty"`
	Leader bool          `json:"leader,omitempty"`
}

// StateDir is the agent's directory in a host's state directory.
const StateDir = "upgrade"

// RunnerPath is where a caller over SSH puts its own program, to run Command on a host of any age.
func RunnerPath(dir string) string { return path.Join(dir, StateDir, "xebec") }

// UndoTimeout is how long each service gets to become healthy on the old program. It is generous,
// because there is nothing else to try.
const UndoTimeout = 5 * time.Minute
