package up

import (
	"fmt"
	"slices"

	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/oci/containerd"
)

// Registries configures how nodes reach image registries. A registry is HOST or HOST:PORT.
type Registries struct {
	Mirrors  []string // REGISTRY=URL
	CAs      []string // REGISTRY=FILE, with an absolute path
	Insecure []string // reached over plain HTTP
}

// nodeFlags returns the settings as flags of `xebec node`. The receiver may be nil.
func (r *Registries) nodeFlags() []string {
	if r == nil {
		return nil
	}
	var flags []string
	add := func(flag string, values []string) {
		for _, v := range values {
			flags = append(flags, flag+"="+v)
		}
	}
	add("--registry-mirror", r.Mirrors)
	add("--registry-ca", r.CAs)
	add("--insecure-registry", r.Insecure)
	return flags
}

// checkRegistries rejects settings that nodes would reject, or that running nodes would not see.
func checkRegistries(c Config) error {
	if old, err := Load(c.Dir); err == nil && !slices.Equal(old.Registries.nodeFlags(), c.Registries.nodeFlags()) {
		for _, n := range c.nodes() {
			if m, alive, _ := machine.Find(n.dir); alive {
				return fmt.Errorf("%s is running with other registry settings: stop it with `kill %d`, which ends its pods, "+
					"and repeat this command", n.name, m.PID)
			}
		}
	}
	if c.Registries == nil {
		return nil
	}
	_, err := containerd.New(containerd.Config{Dir: c.Dir, Registries: containerd.Registries(*c.Registries)}) // only checks
	return err
}
