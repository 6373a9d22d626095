//go:build differential

package differential

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
)

var (
	reference = flag.String("reference", "", "the kube-apiserver to compare with")
	manager   = flag.String("controller-manager", "", "the kube-controller-manager to compare with")
	keep      = flag.String("keep", "", "folder that keeps the reference's answers for the next run")
	report    = flag.String("report", "differences.txt", "file for what differs in each answer")
	record    = flag.Bool("record", false, "rewrite "+recordingDir+" if TestAnswers passes")
)

// TestAnswers sends the corpus to both servers and compares their responses. The table goes to the
// log, and every difference to the report. It fails for a difference without a reason, and for a
// reason without a difference.
func TestAnswers(t *testing.T) {
	cases, err := Corpus()
	if err != nil {
		t.Fatal(err)
	}
	ours, err := startOurs(t).Ask(t.Context(), cases)
	if err != nil {
		t.Fatal(err)
	}
	theirs := referenceAnswers(t, cases)

	var details strings.Builder
	explained := map[*Reason]int{}
	equal, total := map[string]int{}, map[string]int{}
	for _, c := range cases {
		for _, r := range c.Requests {
			total[c.Kind]++
			lines := Compare(ours[r.Name], theirs[r.Name])
			if len(lines) == 0 {
				equal[c.Kind]++
				continue
			}
			reason := Explain(r.Name, lines)
			if explained[reason]++; reason == nil {
				t.Errorf("%s differs for no known reason: %s", r.Name, lines[0])
			}
			fmt.Fprintf(&details, "%s\n\t%s\n", r.Name, strings.Join(lines, "\n\t"))
		}
	}
	if err := os.WriteFile(*report, []byte(details.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	logReasons(t, Reasons, explained)
	t.Log("\n" + table(cases, equal, total))
	if *record && !t.Failed() {
		writeRecording(t, recording(replayable(cases), ours))
	}
}

func writeRecording(t *testing.T, files map[string][]recorded) {
	if err := errors.Join(os.RemoveAll(recordingDir), os.Mkdir(recordingDir, 0o755)); err != nil {
		t.Fatal(err)
	}
	for name, responses := range files {
		var content strings.Builder
		for _, r := range responses {
			content.WriteString(r.line)
		}
		if err := os.WriteFile(filepath.Join(recordingDir, name), []byte(content.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func table(cases []Case, equal, total map[string]int) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "kind\trequests\tequal")
	var seen []string
	all, same := 0, 0
	for _, c := range cases {
		if !slices.Contains(seen, c.Kind) {
			seen = append(seen, c.Kind)
			fmt.Fprintf(w, "%s\t%d\t%d\n", c.Kind, total[c.Kind], equal[c.Kind])
			all, same = all+total[c.Kind], same+equal[c.Kind]
		}
	}
	fmt.Fprintf(w, "all\t%d\t%d\n", all, same)
	w.Flush()
	return out.String()
}
