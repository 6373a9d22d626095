package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/calltest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
)

// rig is a host whose commands only note the configuration that the services would run with.
type rig struct {
	*testing.T
	Commands
	faults   calltest.Injector
	running  string
	duration time.Duration // of each command
}

// onEmptyHost runs a test on a fake clock, in namespaces that hide this machine's state,
// configuration and service manager.
func onEmptyHost(t *testing.T, test func(*rig)) {
	if !namespacetest.Isolate(t) {
		return
	}
	for _, path := range []string{"/etc", "/run", "/var/lib"} {
		if err := syscall.Mount("tmpfs", path, "tmpfs", 0, ""); err != nil {
			t.Fatal(err)
		}
	}
	// The first call sets up signal handling, which must happen outside the bubble.
	(&rig{T: t}).fails(Serve(t.Context(), nil, strings.NewReader("help\n"), io.Discard), "expects its request on standard input")
	bubbletest.Run(t, func(t *testing.T) { test(&rig{T: t}) })
}

func (r *rig) must(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) fails(err error, want string) {
	r.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		r.Fatalf("got the error %v, want %q", err, want)
	}
}

// serve acts as the workstation. It closes the input after the first result, or when ctx ends.
func (r *rig) serve(ctx context.Context, request Request, onResult func(Result)) error {
	in, send := io.Pipe()
	receive, out := io.Pipe()
	go json.NewEncoder(send).Encode(request)
	go func() { out.CloseWithError(Serve(r.Context(), r, in, out)) }()
	defer context.AfterFunc(ctx, func() { send.Close() })()
	defer send.Close()
	for messages := json.NewDecoder(receive); ; {
		var m Message
		if err := messages.Decode(&m); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if m.Result != nil && onResult != nil {
			onResult(*m.Result)
			onResult = nil
			send.Close()
		}
	}
}

func (r *rig) call(request Request) error { return r.serve(r.Context(), request, nil) }

func (r *rig) Start(ctx context.Context, _ io.Writer) error {
	if time.Sleep(r.duration); ctx.Err() != nil {
		return ctx.Err()
	}
	return r.faults.Do("start", func() error {
		if r.running = read(configfile.Default); strings.Contains(r.running, "broken") {
			return errors.New("the service exited")
		}
		return nil
	})
}

func (r *rig) Init(ctx context.Context, args []string, progress io.Writer) error {
	r.must(os.MkdirAll(dir, 0o700))
	return r.Restart(ctx, Setup{Args: args}, progress)
}

func (r *rig) Join(ctx context.Context, args []string, _ bool, _ Token, progress io.Writer) error {
	return r.Init(ctx, args, progress)
}

func (r *rig) Restart(ctx context.Context, s Setup, progress io.Writer) error {
	if err := r.faults.Do("record", func() error { return (&host.Record{Name: s.Args[0]}).Write(dir) }); err != nil {
		return err
	}
	return r.Start(ctx, progress)
}

func (r *rig) Reset(context.Context, io.Writer) error {
	return r.faults.Do("reset", func() error { return os.RemoveAll(dir) })
}

// read returns "" for a missing file.
func read(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// settings returns a request in which everything has the name of a version.
func settings(action Action, version string) Request {
	return Request{Action: action, Setup: Setup{
		Args: []string{version}, Digests: map[host.Role]string{host.Node: version}, Services: []host.Role{host.Node},
		Files: map[string][]byte{configfile.Default: []byte(Header + version), "/etc/" + version: []byte(version)},
	}}
}

func (r *rig) runs(version string) {
	r.Helper()
	record, err := host.ReadRecord(dir)
	r.must(err)
	if config := read(configfile.Default); config != Header+version || r.running != config || record.Name != version || record.Applied[host.Node] != version {
		r.Fatalf("want %s, got the file %q, services with %q, and the record %+v", version, config, r.running, record)
	}
}

func TestSetUpAndResetConvergeAfterAnyFailedCommand(t *testing.T) {
	onEmptyHost(t, func(r *rig) {
		for range r.faults.Each(r) {
			for _, action := range []Action{Init, Join} {
				r.must(writeFiles(map[string][]byte{configfile.Default: []byte("by hand"), SavedConfig: nil}))
				r.must(r.call(Request{Action: Reset})) // It must leave that file.
				var err error
				if r.faults.During(func() { err = r.call(settings(action, "first")) }) != "" {
					if r.fails(err, "injected"); strings.Contains(read(dir+"/"+host.RecordFile), "applied") {
						r.Error("the next run would take the failed settings as applied")
					}
				}
				r.must(r.call(settings(action, "second")))
				r.runs("second")
				if r.faults.During(func() { err = r.call(Request{Action: Reset}) }) != "" {
					if r.fails(err, "injected"); read(configfile.Default) == "" {
						r.Error("the configuration is gone before the services are")
					}
					err = r.call(Request{Action: Reset})
				}
				if r.must(err); read(configfile.Default) != "" || read(SavedConfig) != "by hand" {
					r.Errorf("the reset leaves the configuration %q and the saved one %q", read(configfile.Default), read(SavedConfig))
				}
			}
		}
	})
}

func TestFailedRestartIsUndone(t *testing.T) {
	onEmptyHost(t, func(r *rig) {
		r.fails(r.call(settings(Restart, "new")), "host.json: no such file")
		for range r.faults.Each(r) {
			r.must(r.call(settings(Init, "old")), os.RemoveAll("/etc/new"))
			var err error
			if r.faults.During(func() { err = r.call(settings(Restart, "new")) }) != "" {
				r.fails(err, "injected failure\nThe host runs with its previous settings again")
				if r.runs("old"); read("/etc/new") != "" {
					r.Error("a file of the failed settings stays")
				}
				err = r.call(settings(Restart, "new"))
			}
			r.must(err)
			r.runs("new")
		}
		for path, want := range map[string]string{"/etc": "is a directory", "/etc/link/file": "runs with its previous settings again"} {
			r.must(os.RemoveAll("/etc/link"), os.Symlink("nowhere", "/etc/link"))
			request := settings(Restart, "unwritable")
			request.Setup.Files[path] = []byte("text")
			r.fails(r.call(request), want)
			r.runs("new")
		}
		r.must(os.WriteFile(configfile.Default, []byte("broken"), 0o600))
		r.fails(r.call(settings(Restart, "broken too")), "does not start with its previous settings either")
	})
}

func TestKilledRunEndsAJoinButNotARestart(t *testing.T) {
	onEmptyHost(t, func(r *rig) {
		killed := func(request Request) error {
			ctx, cancel := context.WithTimeout(r.Context(), time.Second)
			defer cancel()
			return r.serve(ctx, request, nil)
		}
		r.duration = time.Minute
		r.fails(killed(settings(Join, "old")), context.Canceled.Error())
		ended := make(chan error, 1)
		go func() { ended <- killed(settings(Restart, "new")) }()
		time.Sleep(2 * time.Second)
		r.fails(killed(Request{Action: Reset}), "an earlier `xebec cluster step` still runs")
		r.fails(killed(Request{Action: "dance"}), `no step "dance"`)
		r.must(<-ended)
		r.runs("new")
	})
}
