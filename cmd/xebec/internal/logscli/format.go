package logscli

import (
	"encoding/json"
	"fmt"
	"path"
	"unicode"
	"unicode/utf8"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

// format appends a line in an output format. None lets a control character through, also into a
// pipe, which may end at a terminal.
func format(out []byte, l logsapi.Line, q logsapi.Query, output string) []byte {
	switch output {
	case "json":
		message := logsapi.LineMessage(&l)
		text, _ := json.Marshal(struct { // Strings and the store's times always encode.
			*logsapi.Line
			Raw []byte `json:"raw,omitempty"`
		}{&l, message.Raw})
		// JSON leaves DEL, the C1 controls and the direction marks as they are.
		for _, r := range string(text) {
			if isControl(r) {
				out = fmt.Appendf(out, `\u%04x`, r)
			} else {
				out = utf8.AppendRune(out, r)
			}
		}
	case "raw":
		out = escape(out, l.Text)
	default:
		origin, text := path.Join(l.Pod, l.Container), l.Text
		var e logsapi.Event
		if q.Source == logsapi.System {
			origin = l.Node + "/" + l.Container
		} else if q.Source == logsapi.Events && json.Unmarshal([]byte(l.Text), &e) == nil {
			origin, text = e.Kind+"/"+e.Name, e.Type+" "+e.Reason+": "+e.Message
			if e.Count > 1 {
				text += fmt.Sprintf(" (x%d)", e.Count)
			}
		}
		if q.Namespace == "" && l.Namespace != "" {
			origin = l.Namespace + "/" + origin
		}
		out = escape(l.Time.UTC().AppendFormat(out, "2006-01-02T15:04:05.000Z "), origin+" "+text)
	}
	return append(out, '\n')
}

// escape appends text with its control characters, but for tabs, and its invalid bytes written as
// in a Go string.
func escape(out []byte, text string) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case size == 1 && (r == utf8.RuneError || r != '\t' && isControl(r)):
			out = fmt.Appendf(out, `\x%02x`, text[0])
		case size > 1 && isControl(r):
			out = fmt.Appendf(out, `\u%04x`, r)
		default:
			out = append(out, text[:size]...)
		}
		text = text[size:]
	}
	return out
}

// isControl includes the characters that reorder the text around them.
func isControl(r rune) bool {
	return unicode.IsControl(r) || r >= utf8.RuneSelf && unicode.Is(unicode.Bidi_Control, r)
}
