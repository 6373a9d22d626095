package service

import (
	"strings"
	"testing"
)

func TestUnitKeepsArgumentsLiteral(t *testing.T) {
	spec := Spec{
		Command:     []string{"/usr/bin/xebec", "--backup=s3://b/a%20b?x=$HOME \"q\"\nExecStartPre=/bin/false"},
		Environment: []string{"HTTPS_PROXY=http://u:p%40$s@proxy"}, RunsContainers: true,
	}
	text := unit(spec, "/state/node.env")
	if got, want := environment(spec), `HTTPS_PROXY="http://u:p%40\$s@proxy"`+"\n"; got != want || strings.Contains(text, "PROXY") {
		t.Errorf("got the environment %q, want %q and none of it in the unit", got, want)
	}
	for _, want := range []string{
		"\t" + `"--backup=s3://b/a%%20b?x=$$HOME \"q\"\nExecStartPre=/bin/false"` + "\n",
		"EnvironmentFile=-/state/node.env\n", "KillMode=process\n", "Type=notify\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the unit lacks %q:\n%s", want, text)
		}
	}
}

// Start restarts a service whose unit file would change.
func TestNewBuildChangesUnit(t *testing.T) {
	if unit(Spec{BuildID: "a"}, "") == unit(Spec{BuildID: "b"}, "") {
		t.Error("the unit does not depend on the program's build")
	}
}

func TestTaskUnitRunsToItsEndAndAtBoot(t *testing.T) {
	text := taskUnit(Spec{Command: []string{"/opt/100%/.xebec-1", "watch", "/data $x"}})
	for _, want := range []string{"ConditionFileIsExecutable=/opt/100%%/.xebec-1\n", `"/data $$x"`, "Restart=on-failure\n", "WantedBy=multi-user.target\n"} {
		if !strings.Contains(text, want) {
			t.Errorf("the unit lacks %q:\n%s", want, text)
		}
	}
}

func TestOnlyNodesWaitForOtherServers(t *testing.T) {
	for _, node := range []bool{false, true} {
		for _, target := range []string{"remote-fs.target", "time-sync.target"} {
			if got := strings.Contains(unit(Spec{RunsContainers: node}, ""), target); got != node {
				t.Errorf("node: %v, ordered after %s: %v", node, target, got)
			}
		}
	}
}
