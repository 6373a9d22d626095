package service

import (
	"strings"
	"testing"
)

func TestUnitKeepsArgumentsLiteral(t *testing.T) {
	text := unit(Spec{
		Command:     []string{"/usr/bin/xebec", "--backup=s3://b/a%20b?x=$HOME \"q\"\nExecStartPre=/bin/false"},
		Environment: []string{"HTTPS_PROXY=http://u:p%40$s@proxy"}, RunsContainers: true,
	})
	for _, want := range []string{
		"\t" + `"--backup=s3://b/a%%20b?x=$$HOME \"q\"\nExecStartPre=/bin/false"` + "\n",
		`Environment="HTTPS_PROXY=http://u:p%%40$s@proxy"`, "KillMode=process\n", "Type=notify\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the unit lacks %q:\n%s", want, text)
		}
	}
}
