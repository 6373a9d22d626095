package host

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// RecordFile is the name of the record in a real host's state directory.
const RecordFile = "host.json"

const recordVersion = 1

// Record is what `xebec init` or `xebec join` chose for this host. It is written before anything else
// is changed, so that a second run continues with the same choices and `xebec reset` finds all there
// is. docs/reference/format/host.md describes it.
type Record struct {
	Version int        `json:"version"`
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	// SecondaryAddress is the optional address in the other IP family of a dual-stack cluster.
	SecondaryAddress netip.Addr `json:"secondaryAddress,omitzero"`
	// FormerAddresses are those that the host has left, the latest last.
	FormerAddresses []netip.Addr `json:"formerAddresses,omitempty"`
	Master          bool         `json:"master"`
	Node            bool         `json:"node"`

	// StoreToken is set on the host that created the cluster, and CAHash on those that joined it.
	StoreToken string `json:"storeToken,omitempty"`
	CAHash     string `json:"caHash,omitempty"`

	PodRanges     dualstack.Ranges `json:"podRange"`
	ServiceRanges dualstack.Ranges `json:"serviceRange"`
	ClusterDomain string           `json:"clusterDomain"`
	Masters       []string         `json:"masters"` // API addresses when the host was set up or moved
	PeerURLs      []string         `json:"peerURLs,omitempty"`

	// APIAddress is the floating address of the API that `xebec init` or `xebec join` has last seen.
	APIAddress netip.Addr `json:"apiAddress,omitzero"`

	Program     string         `json:"program"`
	ConfigFile  string         `json:"configFile"`
	Flags       map[Role]Flags `json:"flags"`
	Environment []string       `json:"environment,omitempty"`
	// RuntimeEndpoint is the socket of a container runtime that is not Xebec's.
	RuntimeEndpoint string `json:"runtimeEndpoint,omitempty"`
	// Disabled names the add-ons that `xebec init` does not install.
	Disabled []string `json:"disabled,omitempty"`
	// Restored is true if `xebec init` has continued an earlier cluster.
	Restored bool `json:"restored,omitempty"`
	// Applied has, by service, a digest of the settings that `xebec cluster apply` started it with.
	Applied map[Role]string `json:"applied,omitempty"`
	// SELinuxModule is true if Xebec's module may have been added to the host's policy.
	SELinuxModule bool `json:"selinuxModule,omitempty"`
	// KeepDir is true if the state directory existed before.
	KeepDir bool `json:"keepDir,omitempty"`
	// Completed is true if a run of `xebec init` or `xebec join` has succeeded.
	Completed bool `json:"completed,omitempty"`
}

// Addresses returns both of the host's addresses.
func (r *Record) Addresses() dualstack.Addresses {
	return dualstack.Addresses{r.Address, r.SecondaryAddress}
}

// Flags are the values that the user gave to flags of a service, by name.
type Flags map[string][]string

// DefaultFlag is the flag whose values are NAME=VALUE; see SetDefault.
const DefaultFlag = "default"

// SetDefault gives a flag a value that the command line and the configuration file override.
func (f Flags) SetDefault(name, value string) {
	if i := slices.IndexFunc(f[DefaultFlag], func(old string) bool { return strings.HasPrefix(old, name+"=") }); i >= 0 {
		f[DefaultFlag][i] = name + "=" + value
	} else {
		f[DefaultFlag] = append(f[DefaultFlag], name+"="+value)
	}
}

// Defaults returns the values of SetDefault, by name.
func (f Flags) Defaults() map[string]string {
	defaults := map[string]string{}
	for _, setting := range f[DefaultFlag] {
		name, value, _ := strings.Cut(setting, "=")
		defaults[name] = value
	}
	return defaults
}

// Args returns the flags as command-line arguments, ordered by name.
func (f Flags) Args() []string {
	var args []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		for _, value := range f[name] {
			args = append(args, "--"+name+"="+value)
		}
	}
	return args
}

// ReadRecord reads the record in dir. The error wraps fs.ErrNotExist if there is none.
func ReadRecord(dir string) (*Record, error) {
	name := filepath.Join(dir, RecordFile)
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	return ParseRecord(name, text)
}

// ParseRecord decodes the content of the file with the given name.
func ParseRecord(name string, text []byte) (*Record, error) {
	r := &Record{}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	if r.Version != recordVersion {
		return nil, fmt.Errorf("%s has version %d, and this program reads version %d: use the release that wrote it", name, r.Version, recordVersion)
	}
	return r, nil
}

// Write replaces the record in dir.
func (r *Record) Write(dir string) error {
	r.Version = recordVersion
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return disk.ReplaceFile(filepath.Join(dir, RecordFile), append(text, '\n'), 0o600)
}

// Exists reports whether dir is the state directory of a host that Init or Join has set up.
func Exists(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, RecordFile))
	return err == nil
}
