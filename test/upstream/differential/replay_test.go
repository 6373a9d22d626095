package differential

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// recordingDir has a file for each kind. A line is a request's name, a tab, and the summary of our
// server's response. Only TestAnswers writes it, after it has compared these responses with those
// of kube-apiserver.
const recordingDir = "testdata/recorded"

// TestReplay checks that our server still responds as it did beside kube-apiserver.
func TestReplay(t *testing.T) {
	cases, err := Corpus()
	if err != nil {
		t.Fatal(err)
	}
	cases = replayable(cases)
	answers, err := startOurs(t).Ask(t.Context(), cases)
	if err != nil {
		t.Fatal(err)
	}
	files := recording(cases, answers)
	if found, err := os.ReadDir(recordingDir); err != nil || len(found) != len(files) {
		t.Errorf("%d kinds are recorded, and the corpus has %d: %v", len(found), len(files), err)
	}
	for name, responses := range files {
		content, err := os.ReadFile(filepath.Join(recordingDir, name))
		if err != nil {
			t.Error(err)
			continue
		}
		lines := slices.Collect(strings.Lines(string(content)))
		if len(lines) != len(responses) {
			t.Errorf("%s: %d responses are recorded, and the corpus has %d requests", name, len(lines), len(responses))
			continue
		}
		changed := 0
		for i, r := range responses {
			if r.line == lines[i] {
				continue
			}
			if changed++; changed == 1 {
				t.Logf("%s:%d:\n got %swant %sresponse: %s", name, i+1, r.line, lines[i], text(r.answer))
			}
		}
		if changed > 0 {
			t.Errorf("%s: %d of %d responses have changed", name, changed, len(lines))
		}
	}
	if t.Failed() {
		t.Log("If the change is intended, `make upstream-differential` compares it with kube-apiserver and records it.")
	}
}

// replayable keeps the requests that vary the fields of objects. They cover validation, defaults
// and warnings, and do not wait. The other cases stay, empty, since $NUMBER is a case's position.
func replayable(cases []Case) []Case {
	cases = slices.Clone(cases)
	for i, c := range cases {
		if c.Name != c.Kind+"/fields" && c.Name != c.Kind+"/updates" {
			cases[i].Requests = nil
		}
	}
	return cases
}

type recorded struct {
	line   string
	answer *Answer
}

// recording returns the lines of each file in recordingDir.
func recording(cases []Case, answers map[string]*Answer) map[string][]recorded {
	files := map[string][]recorded{}
	for _, c := range cases {
		for _, r := range c.Requests {
			name, a := c.Kind+".txt", answers[r.Name]
			files[name] = append(files[name], recorded{strings.TrimPrefix(r.Name, c.Kind+"/") + "\t" + summary(*a) + "\n", a})
		}
	}
	return files
}

var caseNamespaces = regexp.MustCompile(`case-\d{3}`)

// summary returns a response's status code, the type and field of each cause, the number of
// warnings, and a hash of the whole response, which covers messages and default values.
func summary(a Answer) string {
	words := []string{fmt.Sprint(a.Code)}
	body, _ := a.Body.(object)
	details, _ := body["details"].(object)
	causes, _ := details["causes"].([]any)
	for _, c := range causes {
		reason, _ := c.(object)["reason"].(string)
		field, _ := c.(object)["field"].(string)
		words = append(words, strings.TrimPrefix(reason, "FieldValue")+"("+field+")")
	}
	if len(a.Warnings) > 0 {
		words = append(words, fmt.Sprintf("warnings=%d", len(a.Warnings)))
	}
	if body["kind"] == "ResourceQuota" { // our server writes its usage at any moment
		a.Body = body["spec"]
	}
	hash := sha256.Sum256([]byte(caseNamespaces.ReplaceAllString(text(a), "NAMESPACE")))
	return fmt.Sprintf("%s #%x", strings.Join(words, " "), hash[:3])
}
