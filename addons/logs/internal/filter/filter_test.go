package filter

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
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
		{fields("level=error", `msg=a "b" c`, "empty="), `I0101 a.go:1] "it failed" msg="a \"b\" c" empty= level=error` + "\r", true},
		{fields("level=error", `msg="db down"`), `5" disk level=error, msg="db down"`, true},
		{fields("level=error"), `level=info sublevel=error`, false},
		{fields("level=error"), `msg="x level=error y" \`, false},
		{fields("level!=error"), "\x1b[36mlevel\x1b[0m=info", true},
		{logsapi.Query{Grep: "^INFO request$", Regexp: true}, "\x1b[1;32mINFO\x1b[m request\x1b[", true},
		{logsapi.Query{Grep: "[32m"}, "\x1b[32mINFO", true},
		{logsapi.Query{Grep: "a", Also: []string{"b"}, Exclude: []string{"c"}}, "ba", true},
		{logsapi.Query{Grep: "a", Also: []string{"b"}}, "a", false},
		{logsapi.Query{Exclude: []string{"x", "get /H"}, IgnoreCase: true}, "\x1b[1mGET\x1b[0m /health", false},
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
		"16 search texts":      {Also: make([]string, 16)},
		"limit 2000":           {Grep: "a{900}", Exclude: []string{"b{900}", "c{900}"}, Regexp: true},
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
		if _, coloured := store.Plain(line); err != nil || coloured {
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

func TestRunsOfACronJob(t *testing.T) {
	s, _ := Compile(logsapi.Query{CronJob: "backup"}, Scope{All: true})
	for job, want := range map[string]bool{"backup-29345678": true, "backup-db-29345678": false, "backup-2": false, "backup-database": false, "": false} {
		if _, got := s.Stream(&store.Stream{Labels: map[string]string{"batch.kubernetes.io/job-name": job}}); got != want {
			t.Errorf("%q: got %v", job, got)
		}
	}
}

func TestAround(t *testing.T) {
	var got []string
	var last, position uint64
	visit := Around(2, 1, func(l store.Line) error {
		if l.Position < last {
			t.Errorf("the position goes back at %s", l.Text)
		}
		got, last = append(got, string(l.Text)), l.Position
		return nil
	})
	// Each line is POD.NUMBER, and those with ! match.
	feed := func(lines string) {
		for line := range strings.FieldsSeq(lines) {
			pod, _, _ := strings.Cut(line, ".")
			position++
			_ = visit(store.Line{Stream: &store.Stream{Pod: pod}, Entry: store.Entry{Text: []byte(line)}, Position: position, Context: !strings.HasSuffix(line, "!")})
		}
	}
	feed("a.1 a.2 b.1 a.3 a.4! b.2 a.5 a.6 a.7! a.8! b.3! a.9 a.10 silent.1")
	for pod := range maxWindowBytes / windowOverhead {
		feed(fmt.Sprint(pod, ".1 busy.1"))
	}
	feed("silent.2! busy.2!")
	if got, want := strings.Join(got, " "), "a.2 a.3 a.4! a.5 a.6 a.7! a.8! b.1 b.2 b.3! a.9 silent.2! busy.1 busy.1 busy.2!"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
