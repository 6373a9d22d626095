package followcli

import (
	"fmt"
	"strings"
	"testing"
)

func TestEndpoints(t *testing.T) {
	for args, want := range map[string]string{
		"http://a:1/, b:2 --name x":        "[http://a:1 b:2] [--name x] <nil>",
		"https://[::1]:1/v3,unix:///run/e": "[https://[::1]:1 unix:///run/e] [] <nil>",
		"--name x":                         "before the flags",
		"s=http://a:1":                     "not a client URL",
		"[10.0.0.1:1]":                     "not a client URL",
		"http://a":                         "not a client URL",
		"http://root:secret@a:1":           "--source-user",
	} {
		if got := fmt.Sprintln(Endpoints(strings.Fields(args))); !strings.Contains(got, want) || strings.Contains(got, "secret") {
			t.Errorf("%s: %s", args, got)
		}
	}
}
