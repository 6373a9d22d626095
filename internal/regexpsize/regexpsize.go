// Package regexpsize tells what a user's regular expression would cost, without compiling it. One of a
// kilobyte can compile to a million instructions.
package regexpsize

import "regexp/syntax"

// Of estimates the instructions. The parser limits nested repetitions to 1,000 in all.
func Of(tree *syntax.Regexp) int {
	size := 1 + len(tree.Rune)/8
	if tree.Op == syntax.OpLiteral {
		size = len(tree.Rune)
	}
	for _, sub := range tree.Sub {
		size += Of(sub)
	}
	if tree.Op == syntax.OpRepeat {
		size *= max(tree.Min, tree.Max, 1)
	}
	return size
}
