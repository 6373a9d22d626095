package configfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
)

const maxFileBytes = 64 << 20

// Read returns the text of a file as UTF-8, without byte-order marks and with LF line ends. Bytes
// that are not valid UTF-8 are kept: see CheckUTF8.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAll(f)
}

// ReadAll is Read for an open file, such as standard input.
func ReadAll(f *os.File) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > maxFileBytes {
		return nil, fmt.Errorf("%s: the file is larger than %d MiB", f.Name(), maxFileBytes>>20)
	}
	return normalize(raw), nil
}

// Concatenated files, such as CA bundles, can have byte-order marks in the middle.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\ufeff", "")

func normalize(raw []byte) []byte {
	if order, ok := utf16Order(raw); ok {
		// The decoder cannot fail: it replaces what is invalid.
		raw, _ = unicode.UTF16(order, unicode.IgnoreBOM).NewDecoder().Bytes(raw)
	}
	return []byte(lineEnds.Replace(string(raw)))
}

// utf16Order detects UTF-16 by its byte-order mark, or by the zero byte of a first ASCII character.
func utf16Order(raw []byte) (unicode.Endianness, bool) {
	switch {
	case len(raw) < 2:
	case raw[0] == 0xff && raw[1] == 0xfe, raw[0] != 0 && raw[1] == 0:
		return unicode.LittleEndian, true
	case raw[0] == 0xfe && raw[1] == 0xff, raw[0] == 0 && raw[1] != 0:
		return unicode.BigEndian, true
	}
	return unicode.BigEndian, false
}

// CheckUTF8 returns an error for the first line that is in another encoding, such as Latin-1.
func CheckUTF8(text []byte) error {
	for i, line := range bytes.Split(text, []byte("\n")) {
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return fmt.Errorf("line %d: the text is not UTF-8 or UTF-16: save the file as UTF-8", i+1)
		}
	}
	return nil
}
