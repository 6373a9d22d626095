package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/release"
)

// claimDir locks the state directory against a second run and writes the record.
func (s *setup) claimDir() (unlock func(), err error) {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return nil, err
	}
	if unlock, err = host.Lock(); err != nil {
		return nil, err
	}
	r := s.record
	if r.Program, err = os.Executable(); err == nil {
		// An installed program is used in place, so that a package upgrade takes effect at the next
		// restart. Any other may be deleted or rebuilt, and is copied.
		if !strings.HasPrefix(r.Program, "/usr/") && !strings.HasPrefix(r.Program, "/opt/") {
			r.Program = filepath.Join(s.Dir, "bin", "xebec")
		}
		r.Environment = s.serviceEnvironment()
		err = r.Write(s.Dir)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// serviceEnvironment passes the caller's HTTP proxy on, for image pulls, and exempts the cluster. A
// caller without proxy variables keeps those of an earlier run, and one with empty ones drops them.
func (s *setup) serviceEnvironment() []string {
	lookup := func(name string) string { return cmp.Or(os.Getenv(name), os.Getenv(strings.ToLower(name))) }
	var env []string
	given := false
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY"} {
		_, upper := os.LookupEnv(name)
		_, lower := os.LookupEnv(strings.ToLower(name))
		given = given || upper || lower
		if value := lookup(name); value != "" {
			env = append(env, name+"="+value)
		}
	}
	r := s.record
	if !given {
		return r.Environment
	} else if env == nil {
		return nil
	}
	direct := []string{lookup("NO_PROXY"), "localhost", r.Addresses().String(), r.PodRanges.String(), r.ServiceRanges.String(), ".svc", "." + r.ClusterDomain}
	return append(env, "NO_PROXY="+strings.Join(slices.DeleteFunc(direct, func(s string) bool { return s == "" }), ","))
}

// installProgram copies a program that is not installed, with the runtime next to it.
func (s *setup) installProgram(context.Context) error {
	bin := filepath.Join(s.Dir, "bin")
	if filepath.Dir(s.record.Program) != bin {
		return nil
	}
	if err := host.InstallSelf(s.record.Program); err != nil {
		return err
	}
	from, err := s.runtimeToCopy()
	if from == "" {
		return err
	}
	for _, name := range bundle.Programs {
		if err := host.CopyProgram(filepath.Join(from, name), filepath.Join(bin, "runtime", name)); err != nil {
			return err
		}
	}
	return nil
}

// runtimeToCopy returns the directory of this program's runtime, or "" if the host needs no copy.
func (s *setup) runtimeToCopy() (string, error) {
	if !s.record.Node {
		return "", nil
	}
	from, err := bundle.Find("", s.host.DataDir(host.Node))
	if err != nil || strings.HasPrefix(from, s.Dir+"/") { // unpacked there, or copied before
		return "", err
	}
	return from, nil
}

// repair restores admin.conf, and the copies of installProgram if this program is their source.
func (s *setup) repair(ctx context.Context) {
	var repaired []string
	var failed error
	if s.record.Master {
		repaired, failed = phase.RepairAdmin(s.host)
	}
	if s.copyDamaged() {
		if err := s.installProgram(ctx); err != nil {
			failed = errors.Join(failed, err)
		} else {
			repaired = append(repaired, filepath.Dir(s.record.Program))
		}
	}
	if len(repaired) > 0 {
		fmt.Fprintln(s.progress, "repaired:", strings.Join(repaired, ", "))
	}
	if failed != nil { // The services may run nevertheless, as on a full disk.
		fmt.Fprintln(s.progress, "warning: repair failed:", failed)
	}
}

// copyDamaged reports whether a file of installProgram is missing or cut off. The files of another
// build are not compared, because only an upgrade may replace them.
func (s *setup) copyDamaged() bool {
	bin := filepath.Join(s.Dir, "bin")
	self, err := os.Executable()
	if err != nil || filepath.Dir(s.record.Program) != bin {
		return false
	}
	if id, err := release.ShortID(s.record.Program); id != release.Running().ID {
		return err != nil
	}
	size := func(path ...string) int64 {
		if info, err := os.Stat(filepath.Join(path...)); err == nil {
			return info.Size()
		}
		return 0
	}
	from, _ := s.runtimeToCopy() // The node reports a runtime that is nowhere.
	return size(s.record.Program) < size(self) ||
		from != "" && slices.ContainsFunc(bundle.Programs, func(name string) bool { return size(bin, "runtime", name) < size(from, name) })
}
