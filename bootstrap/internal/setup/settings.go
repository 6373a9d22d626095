package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/release"
)

// checkSettings has the host's services check the settings that they would be started with.
func (s *setup) checkSettings(ctx context.Context) (master, node error) {
	h := host.DryRun{Local: s.host, Warnings: s.progress}
	if s.record.Master {
		master = s.cluster().StartMaster(ctx, h, s.masterFlags()...)
	}
	if s.record.Node {
		node = s.cluster().StartNode(ctx, h)
	}
	return s.withRemembered(host.Master, master), s.withRemembered(host.Node, node)
}

// checkOwnSettings checks nothing if the services run another build, which has other settings.
func (s *setup) checkOwnSettings(ctx context.Context) (master, node error) {
	if id, _ := release.ShortID(s.record.Program); id != release.Running().ID {
		return nil, nil
	}
	return s.checkSettings(ctx)
}

// withRemembered names the flags of earlier runs, since the user cannot see that they take part.
func (s *setup) withRemembered(role host.Role, err error) error {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.record.Flags[role])), func(name string) bool {
		return name == host.DefaultFlag || s.ServerFlags[name] != nil || s.NodeFlags[name] != nil
	})
	if !errors.Is(err, host.ErrRejected) || len(names) == 0 {
		return err
	}
	return fmt.Errorf("%w\nThis host also remembers --%s: `xebec init` or `xebec join` forgets a flag with --unset NAME", err, strings.Join(names, ", --"))
}

// undo returns to the settings from before a run that has failed. before is nil after a first run.
func (s *setup) undo(ctx context.Context, before *host.Record) error {
	r := s.record
	if before == nil || !before.Completed {
		return s.forgetFlags(cmp.Or(before, &host.Record{}))
	}
	if written, _ := host.ReadRecord(s.Dir); reflect.DeepEqual(written, before) {
		return nil
	}
	fmt.Fprintf(s.progress, "Returning %s to its previous settings.\n", r.Name)
	if err := before.Write(s.Dir); err != nil {
		return err
	}
	return Start(context.WithoutCancel(ctx), s.Dir, s.progress) // Its waits have their own bounds.
}

// forgetFlags is undo for a host that is partly set up. A service that has become ready keeps its
// flags, because its data may depend on them. So does a restore, which reads them only once.
func (s *setup) forgetFlags(before *host.Record) error {
	r := s.record
	for role, flags := range r.Flags {
		if r.Restored || slices.Contains(s.ready, role) {
			continue
		}
		maps.DeleteFunc(flags, func(name string, _ []string) bool { return name != host.DefaultFlag })
		maps.Copy(flags, before.Flags[role])
		if role == host.Node {
			r.RuntimeEndpoint = before.RuntimeEndpoint
		}
	}
	return r.Write(s.Dir)
}

// setting returns the value that the services get for a flag that both have. inFile is that of the
// configuration file, or "".
func (s *setup) setting(name, inFile string) string {
	flags := s.record.Flags[host.Node]
	if values := flags[name]; len(values) > 0 {
		return values[len(values)-1]
	}
	return cmp.Or(inFile, flags.Defaults()[name])
}
