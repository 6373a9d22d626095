package support

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

const (
	redacted = "[REDACTED]"
	// Shorter values would match ordinary text.
	minValueBytes = 8
	minLineBytes  = 16
	maxValueBytes = 4 << 10
	maxValues     = 200_000
)

// sensitiveName matches the end of a name whose value is a credential.
const sensitiveName = `(?:pass(?:word|wd|phrase)|secret|token|credentials?|signature|authorization|cookie|(?:api|access|account|client|private|secret)[-_]?key(?:-data)?)`

var sensitiveKey = regexp.MustCompile(`(?i)` + sensitiveName + `$`)

// forms are the shapes of credentials. Each keeps its first group. A line is matched only if it has
// one of the hints, in any case, which spares most lines all regular expressions.
var forms = []struct {
	hints   []string
	pattern *regexp.Regexp
}{
	{[]string{"private key"}, regexp.MustCompile(`()-----BEGIN [A-Z ]*PRIVATE KEY-----[^"]*`)}, // all in one line
	{[]string{"eyj"}, regexp.MustCompile(`()eyJ[\w-]+\.[\w-]+\.[\w-]*`)},                       // a JWT
	{[]string{"xebec-recovery-"}, regexp.MustCompile(`(XEBEC-RECOVERY-)[\w-]+`)},
	{[]string{"akia", "asia"}, regexp.MustCompile(`()\bA[KS]IA[A-Z0-9]{16}\b`)},
	{[]string{"@"}, regexp.MustCompile(`(://)[^\s/"]+(@)`)},
	{[]string{"_proxy"}, regexp.MustCompile(`(?i)(_proxy\\?"?[=:] ?\\?"?(?:\w+://)?)[^\s"]+(@)`)},
	{[]string{"hook"}, regexp.MustCompile(`(://hooks\.[^\s/"]+/|://[^\s/"]+(?:/api)?/(?:web)?hooks?/)[^\s"\\]+`)},
	// These events quote an application's output, and those of older nodes its command too.
	{[]string{" probe ", "hook failed"}, regexp.MustCompile(`((?:(?:Liveness|Readiness|Startup) probe (?:failed|warning|errored[a-z ]*)|Hook failed): )(?:[^"\\]|\\.)+`)},
	{[]string{"bearer ", "basic "}, regexp.MustCompile(`(?i)\b((?:bearer|basic) )[\w.~+/=-]{12,}`)},
	{[]string{"--"}, regexp.MustCompile(`(?i)(--[\w-]*` + sensitiveName + ` +)[^\s"\\-][^\s"\\]*`)},
}

var (
	assignmentHints = []string{"pass", "secret", "token", "credential", "signature", "authorization", "cookie", "key"}
	// assignment matches name=value and "name": "value", also inside a quoted string. The groups are
	// the name, and the value as a quoted string of either depth or as a word.
	assignment = regexp.MustCompile(`(?i)(` + sensitiveName + `\\?["']? ?[=:] *\[?)(?:\\"(.*?)\\"|"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s"'\\&,{\[\]]+))`)
	// These two have no hint, and are applied to the words that are long enough.
	joinToken = regexp.MustCompile(`\b[a-z0-9]{6}\.[a-z0-9]{16}\b(?:\.[0-9a-f]{64})?`)
	base64Run = regexp.MustCompile(`[A-Za-z0-9+/]{40,}=*`)
)

// redactor removes credentials from text. It must not learn and redact at the same time.
type redactor struct {
	values   map[string]bool
	replacer *strings.Replacer
}

// learn adds a secret value, in the encodings in which logs may have it, and each of its lines.
func (r *redactor) learn(value string) {
	add := func(text string, least int) {
		if text = strings.TrimSpace(text); len(text) < least || len(text) > maxValueBytes || len(r.values) >= maxValues {
			return
		} else if r.values == nil {
			r.values = map[string]bool{}
		}
		quoted, _ := json.Marshal(text) // a string always encodes
		for _, form := range []string{text, string(quoted[1 : len(quoted)-1]), url.QueryEscape(text), base64.StdEncoding.EncodeToString([]byte(text))} {
			r.values[form] = true
		}
	}
	add(value, minValueBytes)
	for line := range strings.Lines(value) {
		// Keys are found by their form, which needs their first line.
		if strings.HasPrefix(line, "-----BEGIN") {
			return
		}
		add(line, minLineBytes)
	}
}

// seal ends the learning.
func (r *redactor) seal() {
	var pairs []string
	// The longest first, in case one value starts with another.
	for _, value := range slices.SortedFunc(maps.Keys(r.values), func(a, b string) int { return len(b) - len(a) }) {
		pairs = append(pairs, value, redacted)
	}
	r.replacer = strings.NewReplacer(pairs...)
}

func (r *redactor) redact(raw []byte) []byte {
	text := string(raw)
	if r.replacer != nil {
		text = r.replacer.Replace(text)
	}
	var out bytes.Buffer
	inKey := false // between the lines that enclose a private key
	for line := range strings.Lines(text) {
		body, end := strings.CutSuffix(line, "\n")
		begins := strings.HasSuffix(strings.TrimSpace(body), "PRIVATE KEY-----") && !strings.Contains(body, "-----END")
		// A key's last line is shorter than the others, and has no form of its own.
		if words := strings.Fields(body); inKey && len(words) > 0 && !strings.Contains(body, "-----END") && isBase64(words[len(words)-1]) {
			body = redacted
		} else {
			inKey, body = begins, redactLine(body)
		}
		if out.WriteString(body); end {
			out.WriteByte('\n')
		}
	}
	return out.Bytes()
}

func redactLine(line string) string {
	lower := strings.ToLower(line)
	has := func(hint string) bool { return strings.Contains(lower, hint) }
	for _, f := range forms {
		if slices.ContainsFunc(f.hints, has) {
			line = f.pattern.ReplaceAllString(line, "${1}"+redacted+"${2}")
		}
	}
	if slices.ContainsFunc(assignmentHints, has) {
		line = redactAssignments(line)
	}
	if longestRun(line, func(c byte) bool { return 'a' <= c && c <= 'z' || '0' <= c && c <= '9' }) >= 16 {
		line = joinToken.ReplaceAllString(line, redacted)
	}
	if longestRun(line, isBase64Byte) >= 40 {
		line = base64Run.ReplaceAllStringFunc(line, func(run string) string {
			if looksRandom(run) {
				return redacted
			}
			return run
		})
	}
	return line
}

func redactAssignments(line string) string {
	for _, match := range slices.Backward(assignment.FindAllStringSubmatchIndex(line, -1)) {
		for group := range slices.Chunk(match[4:], 2) {
			if group[0] >= 0 && !slices.Contains([]string{"", "true", "false", "null", "REDACTED"}, line[group[0]:group[1]]) {
				line = line[:group[0]] + redacted + line[group[1]:]
			}
		}
	}
	return line
}

// looksRandom tells a key from a path, a hash in hexadecimal or a name in camel case.
func looksRandom(run string) bool {
	upper, lower := 0, 0
	for _, c := range run {
		if unicode.IsUpper(c) {
			upper++
		} else if unicode.IsLower(c) {
			lower++
		}
	}
	return upper*6 > len(run) && lower*8 > len(run)
}

func isBase64Byte(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '+' || c == '/'
}

func isBase64(word string) bool {
	word = strings.TrimRight(word, "=")
	return longestRun(word, isBase64Byte) == len(word)
}

func longestRun(text string, in func(byte) bool) (longest int) {
	run := 0
	for i := range len(text) {
		if run++; !in(text[i]) {
			run = 0
		}
		longest = max(longest, run)
	}
	return longest
}
