package translate

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/xebec-io/xebec/internal/regexpsize"
)

// A pattern as short as [a-z]{1000} compiles to a thousand instructions, so the size of an object
// does not bound the memory and time that it costs every replica.
const (
	maxPatternSource = 4096
	maxPatternSize   = 2000  // instructions
	maxPatternsSize  = 20000 // of one object
)

// pattern compiles a user's pattern between a prefix and a suffix.
func (c *compiler) pattern(prefix, source, suffix string) (*regexp.Regexp, error) {
	if len(source) > maxPatternSource {
		return nil, errors.New("the pattern is too long")
	}
	// It is parsed alone, since unbalanced parentheses could otherwise escape the anchors.
	tree, err := syntax.Parse(source, syntax.Perl)
	if err != nil {
		return nil, err
	}
	size := regexpsize.Of(tree)
	if c.patternsSize += size; size > maxPatternSize || c.patternsSize > maxPatternsSize {
		return nil, errors.New("the object's patterns are too large: use fewer or smaller repetitions")
	}
	return regexp.Compile(prefix + "(?:" + source + ")" + suffix)
}

// literalPrefix returns up to 100 bytes with which the matches of a pattern's first alternative begin.
// The pattern need not be valid.
func literalPrefix(source string) string {
	source += "("
	end := strings.IndexAny(source, `\.+*?()|[]{}^$`)
	if end > 0 && strings.ContainsRune("*?{", rune(source[end])) {
		end-- // The last character is optional.
	}
	return strings.ToValidUTF8(source[:min(end, 100)], "")
}
