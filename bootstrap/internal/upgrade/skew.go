package upgrade

import (
	"fmt"
	"slices"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/release"
)

// Notes returns what `xebec status` says about the versions in a cluster.
func Notes(c *agent.Cluster) (lines []string) {
	masters := slices.DeleteFunc(slices.Clone(c.Masters), func(m agent.Member) bool { return m.Build.ID == "" })
	if len(masters) == 0 {
		return nil
	}
	newest, format, mixed := masters[0].Build, masters[0].Build.MaxFormat, false
	for _, m := range masters {
		if m.Build.Version != newest.Version && release.CheckSkew(newest.Version, m.Build.Version) == nil {
			newest = m.Build
		}
		format = min(format, m.Build.MaxFormat)
	}
	for _, m := range slices.Concat(masters, c.Nodes) {
		// Builds for two architectures always differ, and nodes do not report theirs.
		mixed = mixed || m.Build.Version != newest.Version || m.Build.Arch == newest.Arch && m.Build.ID != newest.ID
		if err := release.CheckSkew(m.Build.Version, newest.Version); err != nil {
			lines = append(lines, fmt.Sprintf("%s: unsupported version skew: %v", m.Name, err))
		}
	}
	switch {
	case mixed:
		lines = append(lines, "The hosts run different versions: `xebec upgrade` brings them to one.")
	case format > c.Format && len(masters) == len(c.Masters):
		lines = append(lines, fmt.Sprintf("The cluster has format %d: `xebec upgrade --finalize` activates format %d.", c.Format, format))
	}
	return slices.Compact(lines)
}

// CheckJoin returns an error unless a host with the program may join through a master of the version,
// in a cluster with the format. Both are zero if the master is too old to report them.
func CheckJoin(program release.Build, asMaster bool, version string, format int) error {
	const remedy = "use the version that `xebec status` shows for the masters"
	if asMaster && format != 0 && !program.Supports(format) {
		return fmt.Errorf("the cluster has format %d, and this program supports %d to %d: %s", format, program.MinFormat, program.MaxFormat, remedy)
	}
	err := release.CheckSkew(program.Version, version)
	if err == nil && asMaster { // An older master would be older than the nodes.
		err = release.CheckSkew(version, program.Version)
	}
	if err != nil {
		return fmt.Errorf("this program is %s, and the master runs %s: %s", program.Version, version, remedy)
	}
	return nil
}
