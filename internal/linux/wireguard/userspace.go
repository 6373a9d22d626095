package wireguard

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// userspace is configured in the text protocol of https://www.wireguard.com/xplatform/.
type userspace struct{ device *device.Device }

func openUserspace(name string, port int, key wgtypes.Key, log *slog.Logger) (backend, error) {
	t, err := tun.CreateTUN(name, device.DefaultMTU)
	if err != nil {
		return nil, fmt.Errorf("create %s: %w; the kernel needs the module wireguard or tun", name, err)
	}
	d := device.NewDevice(t, conn.NewDefaultBind(), &device.Logger{
		Verbosef: device.DiscardLogf,
		// These are mostly about single packets. The probes report a path that stays broken.
		Errorf: func(format string, args ...any) { log.Debug("wireguard-go", "err", fmt.Sprintf(format, args...)) },
	})
	if err := errors.Join(d.IpcSet(fmt.Sprintf("private_key=%x\nlisten_port=%d\n", key[:], port)), d.Up()); err != nil {
		d.Close()
		return nil, fmt.Errorf("start %s on UDP port %d: %w", name, port, err)
	}
	return userspace{d}, nil
}

func (u userspace) update(set map[wgtypes.Key]Peer, remove []wgtypes.Key) error {
	var text strings.Builder
	for _, key := range remove {
		fmt.Fprintf(&text, "public_key=%x\nremove=true\n", key[:])
	}
	for key, p := range set {
		fmt.Fprintf(&text, "public_key=%x\npersistent_keepalive_interval=%.0f\nreplace_allowed_ips=true\n", key[:], p.Keepalive.Seconds())
		if p.Endpoint.IsValid() {
			fmt.Fprintf(&text, "endpoint=%s\n", p.Endpoint)
		}
		for _, allowed := range p.allowed() {
			fmt.Fprintf(&text, "allowed_ip=%s\n", allowed)
		}
	}
	return u.device.IpcSet(text.String())
}

func (u userspace) close() { u.device.Close() }
