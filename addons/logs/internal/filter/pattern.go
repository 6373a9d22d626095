package filter

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/regexpsize"
)

// Matching takes up to one step per instruction and byte of text. These limits keep it to about a
// second between two looks at the deadline.
const (
	maxPatterns     = 16
	maxPatternBytes = 1024
	maxInstructions = 2000
	longLineBytes   = 16 << 10
)

// pattern is a compiled search text.
type pattern struct {
	excluded bool
	size     int            // of regexp
	exact    [][]byte       // texts that every match contains
	folded   [][]byte       // the same, but for the case of ASCII letters
	regexp   *regexp.Regexp // nil: exact is all that is asked
}

func compilePatterns(q logsapi.Query) (patterns []*pattern, _ error) {
	texts, used := slices.Concat(q.Exclude, q.Also, []string{q.Grep}), 0
	if len(texts) > maxPatterns {
		return nil, fmt.Errorf("there are more than %d search texts", maxPatterns)
	}
	for i, text := range slices.Backward(texts) { // The required texts reject most lines.
		p, err := compilePattern(q, text, used)
		if err != nil {
			return nil, err
		}
		p.excluded = i < len(q.Exclude)
		patterns, used = append(patterns, p), used+p.size
	}
	return patterns, nil
}

// compilePattern is given the instructions that the query's other patterns have used.
func compilePattern(q logsapi.Query, text string, used int) (*pattern, error) {
	if len(text) > maxPatternBytes {
		return nil, fmt.Errorf("the search text has more than %d bytes", maxPatternBytes)
	}
	if !q.Regexp && !q.IgnoreCase {
		return &pattern{exact: [][]byte{[]byte(text)}}, nil
	}
	expression := text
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
	p := &pattern{size: regexpsize.Of(tree)}
	if size := used + p.size; size > maxInstructions {
		return nil, fmt.Errorf("the regular expression is too complex (about %d instructions, limit %d): use fewer or smaller repetitions", size, maxInstructions)
	}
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
