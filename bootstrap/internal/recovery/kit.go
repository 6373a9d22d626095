// Package recovery keeps what a cluster needs besides its store, so that a backup and a recovery
// [Key] are enough to bring it back. Each master seals a [Kit] to the public half of the key and
// puts it into the store. Every snapshot, and every moment of an archive, therefore holds the keys
// that fit its data. docs/reference/format/keys.md describes the format.
package recovery

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/crypto/nacl/box"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// Prefix, followed by a master's name, is the key of its kit in the store.
const Prefix = "/xebec/recovery/"

const version = 1

// Kit is the keys and the configuration of one master.
type Kit struct {
	Name          string           `json:"name"`
	Secrets       certs.Secrets    `json:"secrets"`
	PodRanges     dualstack.Ranges `json:"podRange"`
	ServiceRanges dualstack.Ranges `json:"serviceRange"`
	ClusterDomain string           `json:"clusterDomain"`
	// Masters are the API addresses of all masters.
	Masters []string `json:"masters,omitempty"`
	// Host is nil for a master that neither `xebec init` nor `xebec join` has set up.
	Host *host.Record `json:"host,omitempty"`
	// Files are the configuration file and the files that settings name, by their absolute paths.
	Files map[string][]byte `json:"files,omitempty"`
}

// sealed is the value in the store.
type sealed struct {
	Version    int    `json:"version"`
	Generation int    `json:"generation"` // of the secrets
	Box        []byte `json:"box"`
}

// Seal encrypts the kit for the recovery key that its secrets name.
func (k *Kit) Seal() ([]byte, error) {
	public, err := ParsePublic(k.Secrets[certs.RecoveryFile])
	if err != nil {
		return nil, err
	}
	plain, err := json.Marshal(k)
	if err != nil {
		return nil, err
	}
	s := sealed{Version: version, Generation: k.Secrets.Rotation().Generation}
	if s.Box, err = box.SealAnonymous(nil, plain, public, rand.Reader); err != nil {
		return nil, err
	}
	return json.Marshal(s)
}

// ErrNoKit means that a backup holds no keys.
var ErrNoKit = errors.New("the backup holds no keys, because its cluster had no recovery key at that time: " +
	"restore it with `xebec snapshot restore` and a copy of a master's pki directory")

// Open returns one of the kits in a store: that of the named master, or else that of the master
// which created the cluster, or else the one written last. Masters that are removed or lost leave
// their kits behind, so it ignores those with older secrets, and takes the list of masters from the
// last one.
func Open(stored []kv.KeyValue, key Key, name string) (*Kit, error) {
	var latest []sealed
	byAge := func(a, b kv.KeyValue) int { return cmp.Compare(a.ModRevision, b.ModRevision) }
	for _, pair := range slices.SortedStableFunc(slices.Values(stored), byAge) {
		var s sealed
		switch err := json.Unmarshal(pair.Value, &s); {
		case err != nil || s.Version < 1: // It is damaged. Another master's kit will do.
		case s.Version != version:
			return nil, fmt.Errorf("the keys in the backup have format %d, and this program reads format %d: use the release that wrote them", s.Version, version)
		case latest == nil || s.Generation > latest[0].Generation:
			latest = []sealed{s}
		case s.Generation == latest[0].Generation:
			latest = append(latest, s)
		}
	}
	if latest == nil {
		return nil, ErrNoKit
	}
	var named, founder, last *Kit
	for _, s := range latest {
		plain, ok := box.OpenAnonymous(nil, s.Box, key.public(), (*[keySize]byte)(&key))
		kit := &Kit{}
		if !ok || json.Unmarshal(plain, kit) != nil {
			continue
		}
		if last = kit; kit.Name == name {
			named = kit
		}
		if kit.Host != nil && kit.Host.StoreToken != "" {
			founder = kit
		}
	}
	if last == nil {
		return nil, errors.New("the recovery key does not fit: use the one that this cluster had at the time that you restore")
	}
	kit := last
	if founder != nil && last.listsMaster(founder.Host.Address) {
		kit = founder
	}
	kit = cmp.Or(named, kit)
	kit.Masters = last.Masters
	if founder != nil && kit.Host != nil {
		kit.Host.Disabled = founder.Host.Disabled // Only `xebec init` has this setting.
	}
	return kit, nil
}

func (k *Kit) listsMaster(address netip.Addr) bool {
	return slices.ContainsFunc(k.Masters, func(master string) bool {
		listed, err := netip.ParseAddrPort(master)
		return err == nil && listed.Addr() == address
	})
}
