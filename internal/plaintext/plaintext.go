// Package plaintext makes text from a cluster safe to print in a terminal and to paste into a shell.
package plaintext

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Escape writes control and format characters, which include those that reorder text, as in Go.
func Escape(text string) string {
	var b strings.Builder
	for _, r := range text { // an invalid byte becomes U+FFFD
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return b.String()
}

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_@+:,./-][A-Za-z0-9_@+=:,./-]*$`)

// Command joins words into a command line for a POSIX shell.
func Command(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		if quoted[i] = Escape(word); !plainWord.MatchString(word) {
			quoted[i] = "'" + strings.ReplaceAll(quoted[i], "'", `'\''`) + "'"
		}
	}
	return strings.Join(quoted, " ")
}
