package envfile

import (
	"strings"
	"testing"
)

func TestLookup(t *testing.T) {
	for text, want := range map[string]string{
		"# K='no'\n\n  K='a $b # c' # comment\nK='second'": "a $b # c",
		"A='1\nK=2'\nK='two\nlines'":                       "two\nlines",
		"A='1'\r\nK='crlf'\r\n":                            "crlf",
		"A='1'":                                            "",
		"K= 'x'":                                           "",
		"K='x'\nnot parsed":                                "x",
		"A='1'\nK=x":                                       "line 2: the value must be in single quotes",
		"K ='x'":                                           "line 1: expected NAME='value'",
		"K":                                                "line 1: expected NAME='value'",
		"K='x":                                             "line 1: the closing quote is missing",
		"K='x' y":                                          "line 1: only a comment may follow the closing quote",
	} {
		got, err := Lookup(text, "K")
		if err != nil {
			got = err.Error()
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzLookup(f *testing.F) {
	f.Add("A='1\n2' # c\nK='x'")
	f.Fuzz(func(t *testing.T, text string) {
		if value, _ := Lookup(text, "K"); strings.Contains(value, "'") {
			t.Errorf("the value %q contains a quote", value)
		}
	})
}
