package manualtest

import (
	"fmt"
	"strings"
	"testing"
)

func TestShell(t *testing.T) {
	for _, tc := range []struct{ commands, output, err string }{
		{"echo $a; echo two", "one\n...", "<nil>"},
		{"echo $a; echo two", "one", "another output"},
		{"echo one", "o.e", "another output"},
		{"false\necho one", "...", "did not finish (exit status 1)"},
		{"exit 0", "...", "did not finish"},
	} {
		_, err := Shell{}.Run(t.Context(), Step{"a=one", ""}, Step{tc.commands, tc.output})
		if !strings.Contains(fmt.Sprint(err), tc.err) {
			t.Errorf("%q with the output %q: got %v, want %s", tc.commands, tc.output, err, tc.err)
		}
	}
}

func TestParse(t *testing.T) {
	page := Parse("", "# Why `xebec up`?\n\n| a |\n| - |\n| [b](c.md#d) |\n\n```\n# [no](link)\nhost$ sudo xebec init \\\n  --name a # remark\n```\n")
	if got, want := fmt.Sprint(page.Anchors, page.Links, page.Calls("xebec")), "[why-xebec-up] [c.md#d] [[up] [init --name a]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
