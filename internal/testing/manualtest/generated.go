package manualtest

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite-docs", false, "rewrite the generated parts of the manual")

func generatedPart(namePattern string) *regexp.Regexp {
	return regexp.MustCompile(`(?ms)^<!-- generated: ` + namePattern + ` -->\n(.*?)^<!-- end -->`)
}

// Generated checks that a page has the text between the lines "<!-- generated: NAME -->" and
// "<!-- end -->". With the flag -rewrite-docs it puts the text there.
func Generated(t testing.TB, path, name, text string) {
	t.Helper()
	content := ReadFile(t, path)
	at := generatedPart(regexp.QuoteMeta(name)).FindStringSubmatchIndex(content)
	if at == nil {
		t.Fatalf("%s has no generated part %q", path, name)
	}
	switch want := content[:at[2]] + "\n" + strings.TrimSpace(text) + "\n\n" + content[at[3]:]; {
	case want == content:
	case !*rewrite:
		t.Errorf("the part %q of %s is out of date: run make generate", name, path)
	default:
		if err := os.WriteFile(filepath.Join(Root(t), path), []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
