package logsapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"
	"unicode/utf8"
)

// Line is one line of a log, without its line break.
type Line struct {
	Time      time.Time `json:"time"`
	Node      string    `json:"node"`
	Namespace string    `json:"namespace,omitempty"`
	Pod       string    `json:"pod,omitempty"`
	Container string    `json:"container,omitempty"`
	Restart   int       `json:"restart,omitempty"` // the container's restart count
	Stderr    bool      `json:"stderr,omitempty"`
	Context   bool      `json:"context,omitempty"` // it does not match, but is near a line that does
	// Text holds the bytes as they were written, with any control characters and invalid UTF-8.
	// For Events it is an [Event] in JSON.
	Text string `json:"text"`
}

// Event is the text of a line of the source Events.
type Event struct {
	Type     string `json:"type"`
	Reason   string `json:"reason"`
	Kind     string `json:"kind"` // of the object that the Event is about
	Name     string `json:"name"`
	Message  string `json:"message"`
	Count    int32  `json:"count"`
	Reporter string `json:"reporter"`
	UID      string `json:"uid"` // of the Event
}

// Missing says that some or all of a node's lines are not in a result.
type Missing struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// Message is one JSON line of a response. A response has the stored lines, newest first if the query
// has a tail, then a message with End, and then, when following, the new lines.
type Message struct {
	Line *Line `json:"line,omitempty"`
	// Raw replaces the line's text if that is not valid UTF-8, which JSON cannot carry.
	Raw     []byte   `json:"raw,omitempty"`
	Missing *Missing `json:"missing,omitempty"`
	End     bool     `json:"end,omitempty"`
	// Position is a place in one node's store. Only the add-on's pods send it, to one another.
	Position uint64 `json:"position,omitempty"`
}

// LineMessage returns the message that carries a line.
func LineMessage(l *Line) Message {
	if utf8.ValidString(l.Text) {
		return Message{Line: l}
	}
	return Message{Line: l, Raw: []byte(l.Text)}
}

// Next reads a message and restores the text of its line.
func Next(d *json.Decoder) (Message, error) {
	var m Message
	if err := d.Decode(&m); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return m, errors.New("the logs add-on closed the connection")
	} else if err != nil {
		return m, fmt.Errorf("read from the logs add-on: %w", err)
	}
	if m.Line != nil && m.Raw != nil {
		m.Line.Text = string(m.Raw)
	}
	return m, nil
}
