// Package wireguard runs a WireGuard interface: the kernel's if it has the module, and otherwise
// wireguard-go in this process. The second kind carries no traffic while the process restarts.
package wireguard

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/dualstack"
)

// Peer is the other end of a tunnel.
type Peer struct {
	// Endpoint is zero for a peer that only dials. Its packets then tell where it is.
	Endpoint  netip.AddrPort
	Allowed   dualstack.Ranges // its own addresses
	Relayed   []netip.Prefix   // those that are reached through it
	Keepalive time.Duration    // 0: none
}

func (p Peer) allowed() []netip.Prefix { return append(p.Allowed.All(), p.Relayed...) }

func (p Peer) equal(q Peer) bool {
	return p.Endpoint == q.Endpoint && p.Keepalive == q.Keepalive && slices.Equal(p.allowed(), q.allowed())
}

// backend is one of the two implementations.
type backend interface {
	// update adds or changes the peers in set and removes those in remove. The sessions of all others
	// continue.
	update(set map[wgtypes.Key]Peer, remove []wgtypes.Key) error
	close()
}

// Device is an open interface. It is not safe for concurrent use.
type Device struct {
	backend backend
	public  wgtypes.Key
	peers   map[wgtypes.Key]Peer
}

// Open creates the interface or takes over an existing one. It creates keyFile if that is missing.
func Open(name string, port int, keyFile string, log *slog.Logger) (*Device, error) {
	key, err := loadKey(keyFile)
	if err != nil {
		return nil, err
	}
	d := &Device{public: key.PublicKey(), peers: map[wgtypes.Key]Peer{}}
	var existing []wgtypes.Key
	d.backend, existing, err = openKernel(name, port, key)
	if errors.Is(err, unix.EOPNOTSUPP) {
		log.Warn("the kernel has no WireGuard, so this process encrypts the pod traffic; that is slower, and pauses while it restarts")
		d.backend, err = openUserspace(name, port, key, log)
	}
	if err != nil {
		return nil, err
	}
	for _, peer := range existing {
		d.peers[peer] = Peer{}
	}
	return d, nil
}

func loadKey(path string) (wgtypes.Key, error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		key, err := wgtypes.GeneratePrivateKey()
		if err != nil {
			return key, err
		}
		return key, disk.ReplaceFile(path, []byte(key.String()+"\n"), 0o600)
	} else if err != nil {
		return wgtypes.Key{}, err
	}
	key, err := wgtypes.ParseKey(strings.TrimSpace(string(text)))
	if err != nil {
		return key, fmt.Errorf("%s: %w: delete the file to get a new key", path, err)
	}
	return key, nil
}

// PublicKey returns the key that peers need, in base64.
func (d *Device) PublicKey() string { return d.public.String() }

// SetPeers replaces the peers, which are given by public key. A bad key affects only its peer.
func (d *Device) SetPeers(peers map[string]Peer) error {
	var errs []error
	wanted, changed := map[wgtypes.Key]Peer{}, map[wgtypes.Key]Peer{}
	for text, peer := range peers {
		key, err := wgtypes.ParseKey(text)
		if err != nil {
			errs = append(errs, fmt.Errorf("WireGuard key of %s: %w", peer.Endpoint.Addr(), err))
			continue
		}
		if wanted[key] = peer; !d.peers[key].equal(peer) {
			changed[key] = peer
		}
	}
	var gone []wgtypes.Key
	for key := range d.peers {
		if _, ok := wanted[key]; !ok {
			gone = append(gone, key)
		}
	}
	if len(changed)+len(gone) > 0 {
		if err := d.backend.update(changed, gone); err != nil {
			return fmt.Errorf("set the WireGuard peers: %w", err)
		}
	}
	d.peers = wanted
	return errors.Join(errs...)
}

// Close releases the device. The kernel's interface keeps working.
func (d *Device) Close() { d.backend.close() }
