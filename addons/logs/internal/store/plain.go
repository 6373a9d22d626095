package store

import "bytes"

// Plain returns a line without its colours and other control sequences (ECMA-48, 5.4), and whether
// it had any.
func Plain(line []byte) (_ []byte, changed bool) {
	var plain []byte
	for {
		before, rest, found := bytes.Cut(line, []byte("\x1b["))
		if !found && !changed {
			return line, false
		} else if plain = append(plain, before...); !found {
			return plain, true
		}
		line, changed = bytes.TrimLeftFunc(rest, func(r rune) bool { return r >= ' ' && r <= '?' }), true
		if len(line) > 0 && line[0] >= '@' && line[0] <= '~' {
			line = line[1:]
		}
	}
}
