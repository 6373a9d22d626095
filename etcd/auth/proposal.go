package auth

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
)

// Proposal is a client's request with its identity, as stored in the raft log. One of the last
// three fields is set.
type Proposal struct {
	Caller  Caller
	Command []byte // of store/command
	Change  *Change
	Login   *Recognition
}

// Recognition assigns a token to a user on all members.
type Recognition struct {
	User     string `json:"user"`
	Revision uint64 `json:"revision"` // when the password was checked; after apply, when the token became valid
	Token    string `json:"token"`
}

// ErrMalformed is wrapped by the errors of decoding a Proposal.
var ErrMalformed = errors.New("malformed proposal")

// The first byte of a Proposal. The store's commands start with smaller values.
const (
	kindCommand = 0x80 + iota
	kindChange
	kindLogin
)

// Append encodes the proposal. Command comes last, so the caller can omit it and append it to the
// result.
func (p *Proposal) Append(dst []byte) []byte {
	kind, content := byte(kindCommand), p.Command
	switch {
	case p.Change != nil:
		kind, content = kindChange, marshal(p.Change)
	case p.Login != nil:
		kind, content = kindLogin, marshal(p.Login)
	}
	dst = append(dst, kind)
	dst = binary.AppendUvarint(dst, p.Caller.Revision)
	dst = binary.AppendUvarint(dst, uint64(len(p.Caller.User)))
	dst = append(dst, p.Caller.User...)
	return append(dst, content...)
}

func marshal(value any) []byte {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err) // strings, numbers and bytes always have a JSON form
	}
	return text
}

// Decode decodes a proposal from the raft log. Anything that is not a client's proposal is an
// internal command.
func Decode(b []byte) (Proposal, error) {
	if len(b) == 0 || b[0] < kindCommand {
		return Proposal{Caller: Internal, Command: b}, nil
	}
	p := Proposal{}
	rest := b[1:]
	revision, n := binary.Uvarint(rest)
	if n <= 0 {
		return p, fmt.Errorf("%w: the caller's revision", ErrMalformed)
	}
	rest = rest[n:]
	length, n := binary.Uvarint(rest)
	if n <= 0 || length > uint64(len(rest)-n) {
		return p, fmt.Errorf("%w: the caller's name", ErrMalformed)
	}
	rest = rest[n:]
	p.Caller = Caller{User: string(rest[:length]), Revision: revision}
	rest = rest[length:]
	var err error
	switch b[0] {
	case kindCommand:
		p.Command = rest
	case kindChange:
		p.Change = new(Change)
		err = json.Unmarshal(rest, p.Change)
	case kindLogin:
		p.Login = new(Recognition)
		err = json.Unmarshal(rest, p.Login)
	default:
		return p, fmt.Errorf("%w: kind %d is of a newer version", ErrMalformed, b[0])
	}
	if err != nil {
		return p, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return p, nil
}

// IsLogin reports whether an encoded proposal is a login.
func IsLogin(b []byte) bool { return len(b) > 0 && b[0] == kindLogin }

// Redact overwrites the token in an encoded login, which stays a proposal of the same length. It
// leaves other proposals unchanged.
func Redact(b []byte) {
	if !IsLogin(b) {
		return
	}
	if p, err := Decode(b); err == nil {
		if at := bytes.LastIndex(b, []byte(p.Login.Token)); at >= 0 {
			copy(b[at:], bytes.Repeat([]byte{'-'}, len(p.Login.Token)))
		}
	}
}
