package setup

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/oci/bundle"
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
	if !s.record.Node {
		return nil
	}
	from, err := bundle.Find("", s.host.DataDir(host.Node))
	if err != nil || strings.HasPrefix(from, s.Dir+"/") { // unpacked there, or copied before
		return err
	}
	for _, name := range bundle.Programs {
		if err := host.CopyProgram(filepath.Join(from, name), filepath.Join(bin, "runtime", name)); err != nil {
			return err
		}
	}
	return nil
}
