// Package up runs a whole cluster on this machine, for `xebec up` and `xebec down`. Its hosts are
// namespaces on a bridge. Package bootstrap exports [Config], so its fields and methods are frozen.
package up

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/network"
	"github.com/xebec-io/xebec/proxy"
)

// Config holds the user's settings.
type Config struct {
	Name    string       // of the bridge, the control groups and the context in kubeconfigs; unique on this machine
	Dir     string       // everything the cluster keeps
	Masters int          // odd
	Nodes   int          // at least one
	Subnet  netip.Prefix // of the bridge: the host is its first address, masters follow from the 11th, nodes from the 101st
	Example bool         // start the example application

	// Egress gives the machines a default route through this host. Without it the cluster is
	// isolated: nothing in it reaches beyond this host.
	Egress bool

	// CertificateLifetime applies to all leaf certificates. 0: one year.
	CertificateLifetime time.Duration `json:",omitempty"`

	Kubeconfig string // a context "xebec" is added to this file; empty: none is

	Registries *Registries `json:",omitempty"` // nil: HTTPS with the host's CAs, and no mirrors

	Backup string `json:",omitempty"` // the directory for the backups of the store and the volumes; empty: none

	Network network.Mode `json:",omitempty"`

	ProxyMode     proxy.Mode `json:",omitempty"`
	IPVSScheduler string     `json:",omitempty"`

	// Hardened gives all masters and nodes --profile hardened.
	Hardened bool `json:",omitempty"`

	// IPFamilies is ipv4, ipv6, or both separated by a comma, the primary one first. Empty: ipv4.
	IPFamilies string `json:",omitempty"`

	// PodRanges and ServiceRanges replace the default ranges of their IP families.
	PodRanges     dualstack.Ranges `json:",omitzero"`
	ServiceRanges dualstack.Ranges `json:",omitzero"`

	// Disable names the add-ons that are not installed, separated by commas.
	Disable string `json:",omitempty"`

	// APIAddress, if set, is a floating address of the API in Subnet, which the kubeconfig then uses.
	APIAddress netip.Addr `json:",omitzero"`

	// LoadBalancerAddresses, unless empty, replaces the address pool that is stored in the cluster.
	LoadBalancerAddresses string `json:"-"`

	// IgnorePreflight names the preflight checks whose failures are only warnings, separated by commas.
	IgnorePreflight string `json:"-"`
}

// Defaults returns the configuration of `xebec up --isolated`.
func Defaults() Config {
	return Config{Name: "xebec", Dir: "/var/lib/xebec", Masters: 3, Nodes: 2, Subnet: netip.MustParsePrefix("10.213.0.0/24"), Example: true}
}

// ClusterToken distinguishes the masters' store from other clusters at the same addresses.
const ClusterToken = "xebec"

const maxNodes = 100

// ConfigFile holds the Config, in the cluster's directory.
const ConfigFile = "cluster.json"

// validName leaves room for a digit in the name of a link.
var validName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,11}$`)

// Validate returns an error that describes an invalid setting and the valid values.
func (c Config) Validate() error {
	switch {
	case !validName.MatchString(c.Name):
		return fmt.Errorf("the name %q must be 1 to 12 lower-case letters, digits and dashes, and begin with a letter", c.Name)
	case !filepath.IsAbs(c.Dir) || filepath.Clean(c.Dir) == "/":
		return fmt.Errorf("the directory %q must be an absolute path below /", c.Dir)
	case c.Masters < 1 || c.Masters > phase.MaxMasters:
		return fmt.Errorf("%d masters: choose 1, 3, 5 or 7", c.Masters)
	case c.Masters%2 == 0:
		return fmt.Errorf("%d masters bear the loss of %d, no more than %d masters would, and one more can fail: choose %d or %d",
			c.Masters, (c.Masters-1)/2, c.Masters-1, c.Masters-1, c.Masters+1)
	case c.Nodes < 1 || c.Nodes > maxNodes:
		return fmt.Errorf("%d nodes: choose 1 to %d", c.Nodes, maxNodes)
	case !c.Subnet.IsValid() || !c.Subnet.Addr().Is4() || c.Subnet.Bits() > 24:
		return fmt.Errorf("the subnet %s must be an IPv4 range of at least 256 addresses (/24)", c.Subnet)
	case c.Network == network.None:
		return errors.New("--network none needs hosts of their own, for the CNI plugin's files: use `xebec init`")
	}
	if err := errors.Join(c.checkRanges(), c.proxy().Validate()); err != nil {
		return err
	}
	pods, services := c.ranges()
	if err := addon.CheckPool(c.LoadBalancerAddresses, c.disabled(), append(pods.All(), services.All()...)...); err != nil {
		return err
	}
	if _, err := dualstack.ParseFamilies(c.IPFamilies); err != nil {
		return fmt.Errorf("--ip-families %q: %w", c.IPFamilies, err)
	}
	return errors.Join(c.checkAPIAddress(), addon.CheckNames(c.disabled()), network.Config{Mode: c.Network}.Validate(), certs.ValidateLifetime(c.CertificateLifetime))
}

func (c Config) proxy() proxy.Config {
	return proxy.Config{Mode: c.ProxyMode, Scheduler: c.IPVSScheduler}
}

// sandbox is one machine of the cluster.
type sandbox struct {
	name    string
	address netip.Addr // in the cluster's primary family
	ipv4    netip.Addr // on the bridge; every machine has one
	dir     string
}

func (c Config) hosts(kind string, count, first int) []sandbox {
	list := make([]sandbox, count)
	base := c.Subnet.Masked().Addr().As4()
	for i := range list {
		a := base
		a[3] += byte(first + i) // a /24 or wider: no carry below 256
		name := fmt.Sprintf("%s-%d", kind, i+1)
		list[i] = sandbox{name: name, ipv4: netip.AddrFrom4(a), dir: filepath.Join(c.Dir, name)}
		list[i].address = c.advertised(list[i])[0]
	}
	return list
}

func (c Config) masters() []sandbox { return c.hosts("master", c.Masters, 11) }

func (c Config) nodes() []sandbox { return c.hosts("node", c.Nodes, 101) }

func (c Config) pkiDir() string { return filepath.Join(c.Dir, "pki") }

func (c Config) program() string { return filepath.Join(c.Dir, "bin", "xebec") }

func (h sandbox) certDir() string { return filepath.Join(h.dir, "pki") }

func (h sandbox) dataDir() string { return filepath.Join(h.dir, "data") }

func (h sandbox) api() string { return phase.APIAddress(h.address) }

func (h sandbox) onBridge(c Config) netip.Prefix { return netip.PrefixFrom(h.ipv4, c.Subnet.Bits()) }

// gateway is this host. Users reach the API at its IPv4 address, whatever the cluster's families are.
func (c Config) gateway() sandbox {
	h := c.hosts("host", 1, 1)[0]
	h.address = h.ipv4
	return h
}

// initialCluster is the masters' store members in the form of etcd's flag.
func (c Config) initialCluster() string {
	var list []string
	for _, m := range c.masters() {
		list = append(list, m.name+"="+phase.PeerURL(m.address))
	}
	return strings.Join(list, ",")
}

func (c Config) apiAddresses() []string {
	var list []string
	for _, m := range c.masters() {
		list = append(list, m.api())
	}
	return list
}

// record is the content of cluster.json.
type record struct {
	Config
	// KeepDir is true if the directory existed before the cluster, so that Down leaves it.
	KeepDir bool `json:",omitempty"`
}

// save records the configuration, so that other commands find the cluster.
func (r record) save() error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return disk.ReplaceFile(filepath.Join(r.Dir, ConfigFile), append(b, '\n'), 0o644)
}

// ErrNoCluster is returned where a command needs a cluster and there is none.
var ErrNoCluster = errors.New("no cluster here: start one with `xebec up`")

// Load returns the configuration of the cluster in dir, or an error that wraps ErrNoCluster. Its
// Dir is dir, also if the cluster was created somewhere else and then moved or copied.
func Load(dir string) (Config, error) {
	r, err := readRecord(dir)
	if err != nil {
		return Config{}, err
	}
	r.Dir, err = filepath.Abs(dir)
	return r.Config, err
}

// readRecord returns cluster.json as it was written.
func readRecord(dir string) (record, error) {
	name := filepath.Join(dir, ConfigFile)
	b, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, fmt.Errorf("%s: %w", dir, ErrNoCluster)
	}
	if err != nil {
		return record{}, err
	}
	var r record
	if err = json.Unmarshal(b, &r); err == nil {
		err = r.Validate()
	}
	if err != nil {
		return record{}, fmt.Errorf("%s does not describe a cluster of `xebec up`: %w", name, err)
	}
	return r, nil
}
