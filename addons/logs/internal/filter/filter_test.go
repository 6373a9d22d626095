package filter

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

var never = time.Now().AddDate(1, 0, 0)

func TestLines(t *testing.T) {
	fields := func(list ...string) logsapi.Query { return logsapi.Query{Fields: list} }
	const object = ` {"level":"\u0065rror","n":500,"ok":null,"log.origin":{"file":{"name":"a=b"}}}`
	for _, c := range []struct {
		query logsapi.Query
		line  string
		want  bool
	}{
		{logsapi.Query{}, "", true},
		{logsapi.Query{Grep: `a.c" OR *`}, `xa.c" OR *x`, true},
		{logsapi.Query{Grep: "a.c"}, "abc", false},
		{logsapi.Query{Grep: "\xff"}, "a\xffb", true},
		{logsapi.Query{Grep: "A.C", IgnoreCase: true}, "abc", false},
		{logsapi.Query{Grep: "Ä.C", IgnoreCase: true}, "ä.c", true},
		{logsapi.Query{Grep: "^a.c$", Regexp: true}, "abc", true},
		{logsapi.Query{Grep: "x+y$", Regexp: true}, strings.Repeat("x", 1<<20) + "y", true},
		{fields("level=error", "n=500", "ok=null"), object, true},
		{fields("log.origin.file.name=a=b"), object, true},
		{fields("level=error", "n=50"), object, false},
		{fields("level!=info", "absent!=x"), object, true},
		{fields("absent="), object, false},
		{fields("level!=error"), object, false},
		{fields("level!=error"), "not JSON", false},
	} {
		s, err := Compile(c.query, Scope{})
		if err != nil || s.Text([]byte(c.line), never) != c.want {
			t.Errorf("%+v on %.50q: want %v (%v)", c.query, c.line, c.want, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	for want, q := range map[string]logsapi.Query{
		"missing closing )":    {Grep: "(", Regexp: true},
		"too complex":          {Grep: strings.Repeat("(.?){1000}", 5), Regexp: true},
		"more than 1024 bytes": {Grep: strings.Repeat("a", 1025)},
		"write PATH=VALUE":     {Fields: []string{"level"}},
		"more than 8 parts":    {Fields: []string{"a.a.a.a.a.a.a.a.a=1"}},
		"more than 8 fields":   {Fields: make([]string, 9)},
		"selector:":            {Selector: "a b"},
	} {
		if _, err := Compile(q, Scope{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A match on a long line ends at the deadline, before it has seen the end that would match.
func TestDeadlineInterruptsAMatch(t *testing.T) {
	s, err := Compile(logsapi.Query{Grep: `[xy]{9}\d`, Regexp: true}, Scope{})
	if err != nil || s.Text([]byte(strings.Repeat("x", 2<<20)+"1"), time.Now().Add(-time.Second)) {
		t.Errorf("the whole line was read (%v)", err)
	}
}

// The literals that are derived from an expression must never exclude a line that it matches.
func FuzzLiterals(f *testing.F) {
	for expression, line := range map[string]string{
		"abcd|efgh": "efgh", "(abcd)?efgh": "efgh", "(abcd){0,2}x": "x", "(abcd)+x": "abcdx", "(abcd)*": "",
		"(?i)disk full": "DI\u017f\u212a FULL", "(?i)größe": "GRÖßE", `ab\x{fffd}cd`: "ab\xffcd", "[Aa]bc": "abc", `\x{d800}`: "\xff",
	} {
		f.Add(expression, []byte(line))
	}
	lower := func(text []byte) []byte {
		text = bytes.Clone(text)
		for i := range text {
			text[i] |= 0x20
		}
		return text
	}
	f.Fuzz(func(t *testing.T, expression string, line []byte) {
		s, err := Compile(logsapi.Query{Grep: expression, Regexp: true}, Scope{})
		if err != nil {
			return
		}
		want := regexp.MustCompile(expression).Match(line)
		if s.Text(line, never) != want {
			t.Errorf("%q on %q: want %v", expression, line, want)
		}
		for _, literal := range s.Contains {
			if want && !bytes.Contains(lower(line), lower(literal)) {
				t.Errorf("%q matches %q, which lacks %q", expression, line, literal)
			}
		}
	})
}
