package follow

import (
	"encoding/json"

	"github.com/xebec-io/xebec/internal/apis/followapi"
	"github.com/xebec-io/xebec/store"
)

// The system records of a store that was founded to follow.
const (
	recordState = "follow"       // JSON of a state
	recordPart  = "follow-part/" // + a number: see command.Copy.Parts
)

// state is what every leader must know.
type state struct {
	Source      uint64 `json:"source,omitempty"` // the cluster ID; 0 before the first contact
	AuthVersion string `json:"authVersion,omitempty"`
	Diverged    string `json:"diverged,omitempty"` // the difference that was found
	// Promotions have used the fences from FirstFence to FirstFence+Fences-1.
	FirstFence uint64            `json:"firstFence,omitempty"`
	Fences     uint64            `json:"fences,omitempty"`
	Outcome    followapi.Outcome `json:"outcome,omitzero"`
}

func (s state) promoted() bool { return s.Outcome.Revision != 0 }

func (s state) ownsFence(id uint64) bool { return id-s.FirstFence < s.Fences }

func (s state) encode() []byte {
	text, _ := json.Marshal(s) // numbers and strings always have a JSON form
	return text
}

func readState(from *store.Store) (s state) {
	text, _ := from.Record(recordState)
	_ = json.Unmarshal(text, &s) // fails only without the record, which has a checksum
	return s
}

// FirstRecords returns the system records that make a new store a follower.
func FirstRecords() map[string][]byte {
	return map[string][]byte{recordState: state{}.encode(), store.RecordIncomplete: []byte("0")}
}

// PhaseOf returns the phase of a store, or "" if it was not founded to follow.
func PhaseOf(s *store.Store) followapi.Phase {
	_, founded := s.Record(recordState)
	_, incomplete := s.Record(store.RecordIncomplete)
	switch state := readState(s); {
	case !founded:
		return ""
	case state.promoted():
		return followapi.Promoted
	case state.Diverged != "":
		return followapi.Diverged
	case incomplete:
		return followapi.Copying
	}
	return followapi.Following
}

// ReadOnly reports whether only a Follower may change the store.
func ReadOnly(s *store.Store) bool {
	phase := PhaseOf(s)
	return phase != "" && phase != followapi.Promoted
}
