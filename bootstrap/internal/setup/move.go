package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/uplink"
	"github.com/xebec-io/xebec/internal/wait"
)

// MoveConfig describes new addresses that a host cannot find out itself.
type MoveConfig struct {
	Dir string
	// Address and SecondaryAddress are the host's own. A zero one stays.
	Address, SecondaryAddress netip.Addr
	// Masters, as host or host:port, are where the masters are now.
	Masters []string
}

// Move records the addresses and restarts the host's services with them. It can be run again.
func Move(ctx context.Context, c MoveConfig, progress io.Writer) error {
	if err := c.record(ctx, progress); err != nil {
		return err
	}
	// A master's command line does not change with its list of masters.
	if err := Stop(ctx, c.Dir, progress); err != nil {
		return err
	}
	if err := Start(ctx, c.Dir, progress); err != nil {
		return err
	}
	_, err := fmt.Fprintln(progress, "\nThe host now finds its way back into the cluster. `xebec status` on a master shows when it has.")
	return err
}

func (c MoveConfig) record(ctx context.Context, progress io.Writer) error {
	unlock, err := host.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	r, err := readHost(c.Dir)
	if err != nil {
		return err
	}
	if len(c.Masters) > 0 {
		r.Masters = nil
		if r.Master {
			r.Masters = []string{phase.APIAddress(r.Address)}
		}
	}
	var named []string
	for _, m := range c.Masters {
		m = phase.WithAPIPort(m)
		if name, _, err := net.SplitHostPort(m); err != nil || name == "" {
			return fmt.Errorf("--masters %q: use the form HOST or HOST:PORT", m)
		}
		named = append(named, m)
	}
	r.Masters = append(r.Masters, named...)
	if err := moveRecord(r, dualstack.Addresses{c.Address, c.SecondaryAddress}); err != nil {
		return err
	}
	r.Masters = slices.Compact(slices.Sorted(slices.Values(r.Masters)))
	s := &setup{HostConfig: HostConfig{Dir: c.Dir}, record: r, host: host.NewLocal(c.Dir, r), progress: progress}
	if err := cmp.Or(s.checkOwnSettings(ctx)); err != nil { // The services would stop and not start again.
		return err
	}
	if len(named) > 0 { // A typing error would replace the addresses that work.
		const restartTime = 15 * time.Second // of a master that is following its new address
		if err := wait.Until(ctx, restartTime, func(ctx context.Context) error { return phase.AnyListens(ctx, named) }); err != nil {
			return fmt.Errorf("--masters: none responds, so nothing was changed. Check the addresses, and run `xebec start` there: %w", err)
		}
	}
	return r.Write(c.Dir)
}

// moveRecord gives a host the addresses that the user has chosen.
func moveRecord(r *host.Record, to dualstack.Addresses) error {
	for i, a := range to.All() {
		if a == r.Addresses()[i] {
			continue
		}
		if !r.PodRanges[i].IsValid() || r.PodRanges[i].Addr().Is4() != a.Is4() {
			return fmt.Errorf("--address %s: give the addresses in the IP families of the cluster, %s", to, dualstack.FormatFamilies(r.PodRanges.Families()))
		}
		if _, err := uplink.Find(a); !a.IsGlobalUnicast() || errors.Is(err, uplink.ErrNotFound) {
			return fmt.Errorf("--address %s: choose one that an interface of this host has, and that other hosts can reach", a)
		}
	}
	var lost error
	if _, err := uplink.Find(r.Address); to[0].IsValid() && errors.Is(err, uplink.ErrNotFound) {
		lost = uplink.DropCopies(r.Address)
	}
	return cmp.Or(lost, r.Move(to))
}

// checkAddressKept returns an error if the host no longer has the address in its record.
func checkAddressKept(r *host.Record) error {
	if _, err := uplink.Find(r.Address); !errors.Is(err, uplink.ErrNotFound) {
		return err
	}
	return fmt.Errorf("this host uses the address %s and no longer has it. Its services follow a new address on the same interface by themselves. "+
		"For any other, run `xebec move --address ADDRESS`", r.Address)
}

// CheckHost returns an error if dir belongs to a host that has lost its address. Its services still
// look healthy from the host itself, but no other host reaches them.
func CheckHost(dir string) error {
	r, err := readHost(dir)
	if err != nil {
		return nil // no such host, or a user who may not read its record
	}
	return checkAddressKept(r)
}
