package backup

import (
	"fmt"
	"strings"
	"testing"
)

// archiveOf parses "s5 l1-9 l10-20": a snapshot at entry 5, and log segments with the entries 1 to 9
// and 10 to 20.
func archiveOf(t *testing.T, line string) *Archive {
	t.Helper()
	var objects []Object
	for word := range strings.FieldsSeq(line) {
		var first, last uint64
		if _, err := fmt.Sscanf(word, "s%d", &first); err == nil {
			objects = append(objects, Object{Name: fmt.Sprintf(snapshotName, "a", first, 1)})
		} else if _, err := fmt.Sscanf(word, "l%d-%d", &first, &last); err == nil {
			objects = append(objects, Object{Name: fmt.Sprintf(segmentName, "a", first, last, 1)})
		} else {
			t.Fatalf("%q means nothing", word)
		}
	}
	archives := sortArchives(nil, objects)
	if len(archives) != 1 {
		t.Fatalf("%d archives", len(archives))
	}
	return archives[0]
}

func TestCover(t *testing.T) {
	for _, tc := range []struct {
		name, archive, path string
		gaps                []Gap
	}{
		{"nothing after the snapshot", "s5", "to 5", nil},
		{"segments that follow one another", "s5 l6-9 l10-12", "6-9 10-12 to 12", nil},
		{"the snapshot is in the middle of a segment", "s5 l1-9 l10-12", "1-9 10-12 to 12", nil},
		{"a large segment holds the small ones", "s5 l6-7 l6-12 l8-9 l10-12", "6-12 to 12", nil},
		{"two leaders wrote the same", "s5 l6-8 l6-9 l9-12 l10-11", "6-9 9-12 to 12", nil},
		{"a segment is missing", "s5 l6-8 l10-12", "6-8 to 8", nil},
		{"a snapshot closes a gap", "s5 l6-8 s20 l21-23", "6-8 to 8", []Gap{{8, 20}}},
		{"a snapshot in a whole log", "s5 l6-18 l19-25 s20", "6-18 19-25 to 25", nil},
		{"old segments stayed", "l1-3 l4-5 s5 l6-7", "6-7 to 7", nil},
	} {
		a := archiveOf(t, tc.archive)
		path, reached := cover(a.log, a.Snapshots[0].Index)
		var words []string
		for _, p := range path {
			words = append(words, fmt.Sprintf("%d-%d", p.first, p.last))
		}
		if got := strings.Join(append(words, fmt.Sprintf("to %d", reached)), " "); got != tc.path {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.path)
		}
		if got := a.Gaps(); fmt.Sprint(got) != fmt.Sprint(tc.gaps) {
			t.Errorf("%s: gaps %v, want %v", tc.name, got, tc.gaps)
		}
	}
}

func TestSortArchives(t *testing.T) {
	got := ""
	for _, a := range sortArchives(nil, []Object{
		{Name: "b/snapshot/0000000000000010-0000000000000001", Bytes: 5}, {Name: "a/log/0000000000000001-00000000000000ff-0000000000000002", Bytes: 7},
		{Name: "b/snapshot/0000000000000002-0000000000000001"}, {Name: "notes.txt"}, {Name: "a/snapshot/x"},
	}) {
		got += fmt.Sprintf("%s %d %d %d; ", a.Name, len(a.Snapshots), len(a.log), a.Bytes())
	}
	if want := "a 0 1 7; b 2 0 5; "; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
