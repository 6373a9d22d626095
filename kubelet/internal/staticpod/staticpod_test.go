package staticpod

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const web = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: a, image: i}]}\n"

func TestRead(t *testing.T) {
	dir := &Dir{Path: filepath.Join(t.TempDir(), "manifests"), Node: "n1"}
	if pods, err := dir.Read(); len(pods) > 0 || err != nil {
		t.Errorf("without the directory: %v, %v", pods, err)
	}
	if err := os.Mkdir(dir.Path, 0o700); err != nil {
		t.Fatal(err)
	}
	last := ""
	for _, step := range []struct {
		name, file, text string
		changed          bool
		problem          string
	}{
		{"a new file", "a.yaml", web, true, "<nil>"},
		{"a comment", "a.yaml", "# comment\n" + web, false, "<nil>"},
		{"a hidden file", ".a.yaml.swp", "?", false, "<nil>"},
		{"an empty file", "a.yaml", "", false, "must have"},
		{"an unknown field", "a.yaml", web + "typo: 1", false, "typo"},
		{"an invalid pod", "a.yaml", strings.Replace(web, "name: a", "name: A", 1), false, "spec.containers[0].name"},
		{"an invalid name", "a.yaml", strings.Replace(web, "web", "../web", 1), false, "metadata.name"},
		{"a reference", "a.yaml", strings.Replace(web, "spec: {", "spec: {serviceAccountName: s, ", 1), false, "may not reference serviceaccounts"},
		{"a new image", "a.yaml", strings.Replace(web, "image: i", "image: j", 1), true, "<nil>"},
		{"a duplicate", "b.yaml", web, false, "b.yaml: another file already defines the pod default/web-n1"},
	} {
		if err := os.WriteFile(filepath.Join(dir.Path, step.file), []byte(step.text), 0o600); err != nil {
			t.Fatal(err)
		}
		pods, err := dir.Read()
		if len(pods) != 1 || pods[0].Name != "web-n1" || pods[0].Spec.RestartPolicy != "Always" {
			t.Fatalf("%s: %v, %v", step.name, pods, err)
		}
		if changed := string(pods[0].UID) != last; changed != step.changed || !strings.Contains(fmt.Sprint(err), step.problem) {
			t.Errorf("%s: new pod %t, error %v", step.name, changed, err)
		}
		last = string(pods[0].UID)
	}
}
