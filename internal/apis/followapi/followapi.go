// Package followapi is the protocol between `xebec store lag` or `promote` and a store that follows
// another one. It has one gRPC method on the client port, whose messages are BytesValues with JSON.
package followapi

import "time"

// The gRPC service and its method.
const (
	Service = "xebec.store.v1.Follow"
	Method  = "Poll"
)

// Request asks for the Status, and perhaps for a promotion.
type Request struct {
	Promotion Promotion `json:"promotion,omitzero"`
}

// Promotion must be repeated until the Status is Promoted or has a Refusal. The source is fenced only
// while the repetitions arrive, so that an interrupted command does not take effect much later.
type Promotion struct {
	ID       string        `json:"id"`       // random, and the same in every repetition
	MaxPause time.Duration `json:"maxPause"` // after which the fence is lifted again
	// SourceLost allows a promotion without a fence if the source cannot be followed.
	SourceLost bool `json:"sourceLost,omitempty"`
}

// Phase says what a store does with its source.
type Phase string

// The phases.
const (
	Copying   Phase = "copying"   // from a snapshot; it serves no keys
	Following Phase = "following" // it is read-only
	Diverged  Phase = "diverged"  // it differs from the source, and has stopped following
	Promoted  Phase = "promoted"  // it takes writes
)

// Status is the leader's report. Durations are in nanoseconds.
type Status struct {
	Phase          Phase `json:"phase"`
	Revision       int64 `json:"revision"`
	SourceRevision int64 `json:"sourceRevision,omitempty"` // 0: this leader has not reached the source
	// Lag is the time since the source was last seen at a revision that this store has. A new leader
	// counts from its election.
	Lag      time.Duration `json:"lag"`
	Verified time.Time     `json:"verified,omitzero"` // when this leader last found all keys equal
	Problem  string        `json:"problem,omitempty"` // why it does not follow now or, once promoted, takes no writes

	Refusal string  `json:"refusal,omitempty"` // why the request's promotion has failed
	Fenced  bool    `json:"fenced,omitempty"`  // the fence of a failed promotion may still stand
	Outcome Outcome `json:"outcome,omitzero"`
}

// Outcome describes the promotion of a store.
type Outcome struct {
	Revision    int64         `json:"revision"`              // the last one from the source
	Unfenced    bool          `json:"unfenced,omitempty"`    // the source was lost
	Pause       time.Duration `json:"pause,omitempty"`       // from the fence to the decision
	ShortestTTL int64         `json:"shortestTTL,omitempty"` // of the leases, in seconds
}
