package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// An envelope is the payload of a raft entry: one batch of commands from one member.
// docs/reference/format/peer.md describes the encoding.
type envelope struct {
	Origin   uint64 // the proposer's session, chosen at random each time it starts
	First    uint64 // sequence number of the first command; the others follow without gaps
	Commands [][]byte
}

const (
	envelopeVersion = 1
	// maxEnvelopeHeader bounds version, origin and two varints.
	maxEnvelopeHeader = 1 + 8 + 2*binary.MaxVarintLen64
)

var errEnvelope = errors.New("malformed entry")

func (e *envelope) append(dst []byte) []byte {
	dst = append(dst, envelopeVersion)
	dst = binary.LittleEndian.AppendUint64(dst, e.Origin)
	dst = binary.AppendUvarint(dst, e.First)
	dst = binary.AppendUvarint(dst, uint64(len(e.Commands)))
	for _, c := range e.Commands {
		dst = binary.AppendUvarint(dst, uint64(len(c)))
		dst = append(dst, c...)
	}
	return dst
}

// decodeHeader returns the envelope without its commands, their number, and the bytes that hold
// them.
func decodeHeader(b []byte) (e envelope, count uint64, rest []byte, err error) {
	if len(b) < 9 || b[0] != envelopeVersion {
		return envelope{}, 0, nil, errEnvelope
	}
	e.Origin = binary.LittleEndian.Uint64(b[1:])
	b = b[9:]
	var n int
	if e.First, n = binary.Uvarint(b); n <= 0 {
		return envelope{}, 0, nil, errEnvelope
	}
	b = b[n:]
	if count, n = binary.Uvarint(b); n <= 0 || count > uint64(len(b)-n) { // a command takes at least one byte
		return envelope{}, 0, nil, errEnvelope
	}
	return e, count, b[n:], nil
}

// decodeEnvelope returns an envelope whose commands share b's memory.
func decodeEnvelope(b []byte) (envelope, error) {
	e, count, b, err := decodeHeader(b)
	if err != nil {
		return envelope{}, err
	}
	e.Commands = make([][]byte, count)
	for i := range e.Commands {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return envelope{}, errEnvelope
		}
		b = b[n:]
		e.Commands[i], b = b[:size:size], b[size:]
	}
	if len(b) != 0 {
		return envelope{}, errEnvelope
	}
	return e, nil
}

// Commands returns the commands in the data of a normal entry, sharing its memory. It returns none
// for an empty or malformed entry.
func Commands(data []byte) [][]byte {
	e, _ := decodeEnvelope(data)
	return e.Commands
}

// encodeConfChange encodes a membership change as a raftpb.ConfChange. Its context is an envelope
// whose only command is the caller's context, so that the result is routed to the caller like that
// of any other proposal.
func encodeConfChange(origin, sequence uint64, change ConfChange) ([]byte, error) {
	types := [...]raftpb.ConfChangeType{
		AddVoter: raftpb.ConfChangeAddNode, AddLearner: raftpb.ConfChangeAddLearnerNode,
		RemoveMember: raftpb.ConfChangeRemoveNode, UpdateMember: raftpb.ConfChangeUpdateNode,
	}
	if int(change.Kind) >= len(types) || change.Member == 0 {
		return nil, fmt.Errorf("%w: kind %d of member %x", ErrMembership, change.Kind, change.Member)
	}
	e := envelope{Origin: origin, First: sequence, Commands: [][]byte{change.Context}}
	return proto.Marshal(&raftpb.ConfChange{
		Type: types[change.Kind].Enum(), NodeId: &change.Member, Context: e.append(nil),
	})
}

func decodeConfChange(data []byte) (envelope, ConfChange, *raftpb.ConfChange, error) {
	cc := new(raftpb.ConfChange)
	if err := proto.Unmarshal(data, cc); err != nil {
		return envelope{}, ConfChange{}, nil, fmt.Errorf("%w: %w", errEnvelope, err)
	}
	e, err := decodeEnvelope(cc.GetContext())
	if err != nil || len(e.Commands) != 1 || cc.GetNodeId() == 0 {
		return envelope{}, ConfChange{}, nil, errEnvelope
	}
	change := ConfChange{Member: cc.GetNodeId(), Context: e.Commands[0]}
	switch cc.GetType() {
	case raftpb.ConfChangeAddNode:
		change.Kind = AddVoter
	case raftpb.ConfChangeAddLearnerNode:
		change.Kind = AddLearner
	case raftpb.ConfChangeRemoveNode:
		change.Kind = RemoveMember
	case raftpb.ConfChangeUpdateNode:
		change.Kind = UpdateMember
	default:
		return envelope{}, ConfChange{}, nil, errEnvelope
	}
	return e, change, cc, nil
}
