package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/proxy/internal/ipvs"
	"github.com/xebec-io/xebec/proxy/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// Mode says what forwards the traffic of Services.
type Mode string

// The modes. The empty string means NFTables.
const (
	// NFTables picks endpoints at random, in nftables.
	NFTables Mode = "nftables"
	// IPVS picks endpoints with one of the kernel's IPVS schedulers.
	IPVS Mode = "ipvs"
	// None leaves Services to another proxy. Host ports are still served.
	None Mode = "none"
)

// Validate returns an error if the mode or the scheduler is not valid.
func (c Config) Validate() error {
	if !slices.Contains([]Mode{"", NFTables, IPVS, None}, c.Mode) {
		return fmt.Errorf("--proxy-mode %q: use nftables, ipvs or none", c.Mode)
	}
	if c.Scheduler != "" && !slices.Contains(ipvs.Schedulers(), c.Scheduler) {
		return fmt.Errorf("--ipvs-scheduler %q: use one of %s", c.Scheduler, strings.Join(ipvs.Schedulers(), ", "))
	}
	return nil
}

// Check is Validate, and also returns an error if this host's kernel does not support the mode. It
// loads the modules that the mode needs.
func (c Config) Check() error {
	if err := c.Validate(); err != nil || c.Mode != IPVS {
		return err
	}
	if err := ipvs.Load(); err != nil {
		return fmt.Errorf("--proxy-mode ipvs: this kernel has no IPVS, so use --proxy-mode nftables: %w", err)
	}
	return nil
}

// Remove deletes what any mode has put into the kernel.
func Remove() error {
	k, err := nft.Config{}.Open()
	if err != nil {
		return err
	}
	return errors.Join(k.Remove(), k.Close(), ipvs.Remove())
}

// kernel is what the proxy writes to.
type kernel interface {
	// Update programs a change. After an error, the next call must complete it.
	Update(rules.Change) error
	// Intact reports whether all is as written. If not, the next Update must restore it.
	Intact() bool
	// Tidy is called after each Update and every few seconds, for work that must not delay a change.
	Tidy() error
}

func (c Config) openKernel() (k kernel, close func() error, err error) {
	if c.Backend != nil {
		if k, ok := c.Backend.(*nft.Kernel); ok {
			return k, func() error { return nil }, nil
		}
		return &wholeTable{c.Backend, rules.Table{}}, func() error { return nil }, nil
	}
	if err := c.Check(); err != nil {
		return nil, nil, err
	}
	network := nft.Config{ServiceRanges: dualstack.Ranges(c.ServiceRanges).All(), PodRanges: dualstack.Ranges(c.PodRanges).All()}
	switch c.Mode {
	case IPVS:
		k, err := ipvs.Open(network, dualstack.Addresses(c.Addresses), cmp.Or(c.Scheduler, "rr"))
		return k, k.Close, err
	case None:
		network.ServiceRanges = nil
	}
	tables, err := network.Open()
	return &afterIPVS{Kernel: tables}, tables.Close, err
}

// afterIPVS removes what the mode IPVS has left, once the rules that replace it are in place.
type afterIPVS struct {
	*nft.Kernel
	removed bool
}

func (k *afterIPVS) Tidy() (err error) {
	if !k.removed {
		err = ipvs.Remove()
		k.removed = err == nil
	}
	return errors.Join(err, k.Kernel.Tidy())
}

// wholeTable gives a Backend the complete table for each change.
type wholeTable struct {
	backend Backend
	table   rules.Table
}

func (w *wholeTable) Update(change rules.Change) error {
	w.table.Update(change)
	return w.backend.Apply(maps.Clone(w.table))
}

func (w *wholeTable) Intact() bool {
	b, ok := w.backend.(interface{ Intact() bool })
	return !ok || b.Intact()
}

func (w *wholeTable) Tidy() error { return nil }
