package wireguard

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

type kernel struct {
	client *wgctrl.Client
	name   string
}

// openKernel also returns the peers that the interface has from an earlier process. The error wraps
// EOPNOTSUPP if the kernel has no WireGuard.
func openKernel(name string, port int, key wgtypes.Key) (backend, []wgtypes.Key, error) {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	if err := netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attrs}); err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, nil, fmt.Errorf("create %s: %w", name, err)
	}
	client, err := wgctrl.New()
	if err != nil {
		return nil, nil, err
	}
	device, err := client.Device(name)
	if err == nil {
		err = client.ConfigureDevice(name, wgtypes.Config{PrivateKey: &key, ListenPort: &port})
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("configure %s: %w", name, err), client.Close())
	}
	var peers []wgtypes.Key
	for _, p := range device.Peers {
		peers = append(peers, p.PublicKey)
	}
	return kernel{client, name}, peers, nil
}

func (k kernel) update(set map[wgtypes.Key]Peer, remove []wgtypes.Key) error {
	var config wgtypes.Config
	for _, key := range remove {
		config.Peers = append(config.Peers, wgtypes.PeerConfig{PublicKey: key, Remove: true})
	}
	for key, p := range set {
		var allowed []net.IPNet
		for _, a := range p.allowed() {
			allowed = append(allowed, net.IPNet{IP: a.Addr().AsSlice(), Mask: net.CIDRMask(a.Bits(), a.Addr().BitLen())})
		}
		peer := wgtypes.PeerConfig{PublicKey: key, PersistentKeepaliveInterval: &p.Keepalive, ReplaceAllowedIPs: true, AllowedIPs: allowed}
		if p.Endpoint.IsValid() {
			peer.Endpoint = net.UDPAddrFromAddrPort(p.Endpoint)
		}
		config.Peers = append(config.Peers, peer)
	}
	return k.client.ConfigureDevice(k.name, config)
}

func (k kernel) close() { k.client.Close() }
