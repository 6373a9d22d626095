package logdir

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// contents joins the files that match a pattern, in the order of their names.
func contents(t *testing.T, pattern string) (all string) {
	files, _ := filepath.Glob(pattern)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		all += string(text)
	}
	return all
}

func makePod(t *testing.T, root string) string {
	pod := filepath.Join(root, "ns_pod_uid")
	must(t, os.MkdirAll(pod+"/c", 0o755))
	must(t, WriteLabels(pod, map[string]string{"app": "web"}))
	for name, text := range map[string]string{"0.log.1": "a", "0.log.2": "b", "0.log": "c", "1.log.1": "d", "1.log": "e"} {
		must(t, os.WriteFile(pod+"/c/"+name, []byte(text), 0o600))
	}
	return pod
}

func TestNothingIsKeptWithoutTheAddon(t *testing.T) {
	root := t.TempDir()
	must(t, RemovePod(makePod(t, root)))
	if left, _ := os.ReadDir(root); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

func TestRemovedLogsAreKeptInOrderAndBounded(t *testing.T) {
	root := t.TempDir()
	must(t, os.Mkdir(filepath.Join(root, Own), 0o755))
	pod, unread := makePod(t, root), filepath.Join(root, Unread)
	must(t, RemoveContainer(pod+"/c/0.log"))
	must(t, RemoveContainer(pod+"/c/0.log"))
	must(t, RemovePod(pod))
	if got := contents(t, unread+"/*/c/*"); got != "abcde" || Labels(root, "ns_pod_uid")["app"] != "web" {
		t.Errorf("kept %q with labels %v", got, Labels(root, "ns_pod_uid"))
	}
	if n, err := Prune(root, 2); n != 3 || err != nil || contents(t, unread+"/*/c/*") != "de" {
		t.Errorf("Prune deleted %d, %v, and left %q", n, err, contents(t, unread+"/*/c/*"))
	}
	old := fmt.Sprintf("%s/ns_pod_uid/c/0.%d", unread, time.Now().Add(-25*time.Hour).UnixNano())
	must(t, os.WriteFile(old, nil, 0o600))
	if n, err := Prune(root, MaxUnreadBytes); n != 1 || err != nil {
		t.Errorf("Prune deleted %d old files, %v", n, err)
	}
	_, err := Prune(root, 0)
	if left, _ := os.ReadDir(unread); len(left) > 0 || err != nil {
		t.Errorf("%v is left, %v", left, err)
	}
}

func TestCopyWaitsForTheAddonAndRotates(t *testing.T) {
	root := t.TempDir()
	defer func() { must(t, debug.SetCrashOutput(nil, debug.CrashOptions{})) }()
	bubbletest.Run(t, func(t *testing.T) {
		c, files := NewCopy(root, "m1", "master"), filepath.Join(root, System, "m1/master/0.log*")
		fmt.Fprintln(c, strings.Repeat("x", maxHeldBytes))
		fmt.Fprint(c, "one\ntwo\n")
		if left, _ := os.ReadDir(root); len(left) > 0 {
			t.Errorf("made %v without the add-on", left)
		}
		must(t, os.Mkdir(filepath.Join(root, Own), 0o755))
		time.Sleep(2 * retryInterval)
		const stamp = "2000-01-01T00:00:00.000000000Z stderr F "
		if got := contents(t, files); got != stamp+"one\n"+stamp+"two\n" {
			t.Errorf("got %.200q", got)
		}
		for range 4 {
			time.Sleep(time.Second)
			fmt.Fprintln(c, strings.Repeat("x", maxCopyBytes))
		}
		if names, _ := filepath.Glob(files); len(names) != 2 {
			t.Errorf("after rotations there are %v", names)
		}
	})
}
