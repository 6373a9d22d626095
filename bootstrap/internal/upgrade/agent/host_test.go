package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
)

// None of these calls reaches the service manager.
func TestHostPassesOnTheFailuresOfItsProgram(t *testing.T) {
	r := &rig{T: t, dir: t.TempDir()}
	record := host.Record{Name: "h", Master: true, Node: true, Program: filepath.Join(r.dir, "xebec")}
	install := func(script string) { r.must(os.WriteFile(record.Program, []byte("#!/bin/sh\n"+script), 0o700)) }
	err := record.Write(r.dir)
	r.must(err)
	r.agent, err = OpenHost(r.dir)
	r.must(err)
	restart := func(timeout time.Duration, want string) {
		t.Helper()
		if err := r.agent.machine.Services(t.Context())[0].Restart(t.Context(), timeout); fmt.Sprint(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	install(`echo "$@" >&2; exit 1`)
	restart(time.Hour, "xebec start: exit status 1: start --dir "+r.dir)
	r.refuses(Request{Action: UpdateAddons}, "exit status 1: upgrade-step call "+r.dir)
	install(`echo '{"error": "no quorum"}'`)
	r.refuses(Request{Action: UpdateAddons}, "no quorum")
	install("exec sleep 600")
	restart(time.Millisecond, "it has not started after 1ms")

	content, err := buildProgram()
	r.must(err)
	r.call(Request{Action: Upload, Data: content})
	r.refuses(Request{Action: Stage, File: r.variant(content).File}, "has no container runtime")
	r.keeps()
}
