package filter

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"regexp/syntax"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/regexpsize"
)

// Matching takes up to one step per instruction and byte of text. These limits keep it to about a
// second between two looks at the deadline.
const (
	maxPatternBytes = 1024
	maxInstructions = 2000
	longLineBytes   = 16 << 10
)

// pattern is a compiled Query.Grep.
type pattern struct {
	exact  [][]byte       // texts that every match contains
	folded [][]byte       // the same, but for the case of ASCII letters
	regexp *regexp.Regexp // nil: exact is all that is asked
}

func compilePattern(q logsapi.Query) (*pattern, error) {
	if len(q.Grep) > maxPatternBytes {
		return nil, fmt.Errorf("the search text has more than %d bytes", maxPatternBytes)
	}
	if !q.Regexp && !q.IgnoreCase {
		return &pattern{exact: [][]byte{[]byte(q.Grep)}}, nil
	}
	expression := q.Grep
	if !q.Regexp {
		expression = regexp.QuoteMeta(expression)
	}
	if q.IgnoreCase {
		expression = "(?i)" + expression
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if size := regexpsize.Of(tree); size > maxInstructions {
		return nil, fmt.Errorf("the regular expression is too complex (about %d instructions, limit %d): use fewer or smaller repetitions", size, maxInstructions)
	}
	p := &pattern{}
	p.require(tree)
	p.regexp, err = regexp.Compile(expression)
	return p, err
}

// require collects the literals that every match of an expression contains.
func (p *pattern) require(tree *syntax.Regexp) {
	switch {
	case tree.Op == syntax.OpLiteral && tree.Flags&syntax.FoldCase == 0:
		// The replacement character also matches any byte that is not UTF-8.
		p.exact = append(p.exact, bytes.Split([]byte(string(tree.Rune)), []byte(string(utf8.RuneError)))...)
	case tree.Op == syntax.OpLiteral:
		// K and S have a third case outside ASCII: the Kelvin sign and the long s.
		p.folded = append(p.folded, bytes.FieldsFunc([]byte(string(tree.Rune)), func(r rune) bool {
			return r >= utf8.RuneSelf || strings.ContainsRune("KkSs", r)
		})...)
	case tree.Op == syntax.OpConcat, tree.Op == syntax.OpCapture, tree.Op == syntax.OpPlus, tree.Op == syntax.OpRepeat && tree.Min > 0:
		for _, sub := range tree.Sub {
			p.require(sub)
		}
	}
}

func (p *pattern) matches(text []byte, deadline time.Time) bool {
	for _, literal := range p.exact {
		if !bytes.Contains(text, literal) {
			return false
		}
	}
	switch {
	case p.regexp == nil:
		return true
	case len(text) > longLineBytes:
		return p.regexp.MatchReader(&timedReader{text: text, deadline: deadline})
	}
	return p.regexp.Match(text)
}

// timedReader ends a text early at a deadline, which is the only way to interrupt a match.
type timedReader struct {
	text     []byte
	deadline time.Time
	runes    int
}

func (r *timedReader) ReadRune() (rune, int, error) {
	if r.runes++; len(r.text) == 0 || r.runes%longLineBytes == 0 && time.Now().After(r.deadline) {
		r.text = nil
		return 0, 0, io.EOF
	}
	c, size := utf8.DecodeRune(r.text)
	r.text = r.text[size:]
	return c, size, nil
}
