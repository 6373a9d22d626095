package ipvs

import (
	"fmt"
	"net/netip"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/proxy/rules"
)

// driver is the kernel's IPVS. Tests have a model of it.
type driver interface {
	// read returns all virtual servers, and a deleteEndpoint for each endpoint without connections.
	read() (_ servers, idle []step, _ error)
	// do may fail after it has taken effect.
	do(step) error
	close()
}

// balancer keeps the virtual servers equal to a plan.
type balancer struct {
	plan
	driver driver
	have   servers                 // nil if the kernel must be read
	dirty  map[rules.Frontend]bool // virtual servers that may differ from the plan
	idle   []step
}

func newBalancer(d driver, scheduler string, addresses dualstack.Addresses) balancer {
	return balancer{plan: plan{scheduler, addresses, rules.Table{}}, driver: d, dirty: map[rules.Frontend]bool{}}
}

func (b *balancer) change(change rules.Change) {
	b.table.Update(change)
	b.idle = nil // out of date
	for f := range change {
		if at, ok := b.serverOf(f); ok {
			b.dirty[at] = true
		}
	}
}

// read refreshes have, and finds all that differs from the plan.
func (b *balancer) read() error {
	have, idle, err := b.driver.read()
	if err != nil {
		b.have, b.idle = nil, nil
		return fmt.Errorf("read IPVS virtual servers: %w", err)
	}
	b.have, b.idle, b.dirty = have, idle, map[rules.Frontend]bool{}
	check := func(f rules.Frontend) {
		if at, ok := b.serverOf(f); ok && len(b.steps(at, have[at])) > 0 {
			b.dirty[at] = true
		}
	}
	for f := range have {
		check(f)
	}
	for f := range b.table {
		check(f)
	}
	return nil
}

func (b *balancer) intact() bool { return b.read() == nil && len(b.dirty) == 0 }

// write brings the dirty virtual servers up to date. Those that must go stay unless deletions is set.
func (b *balancer) write(deletions bool) error {
	if b.have == nil {
		if err := b.read(); err != nil {
			return err
		}
	}
	for at := range b.dirty {
		if _, wanted := b.target(at); !wanted && !deletions {
			continue
		}
		for _, s := range b.steps(at, b.have[at]) {
			if err := b.do(s); err != nil {
				return err
			}
		}
		delete(b.dirty, at)
	}
	return nil
}

func (b *balancer) deleteDrained() error {
	idle := b.idle
	b.idle = nil
	for _, s := range idle {
		if have := b.have[s.at]; have != nil && have.flags&flagOurs != 0 {
			if weight, exists := have.weights[s.endpoint]; exists && weight == 0 {
				if err := b.do(s); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (b *balancer) do(s step) error {
	if err := b.driver.do(s); err != nil {
		b.have = nil
		return fmt.Errorf("IPVS virtual server %s/%s: %w", netip.AddrPortFrom(s.at.Address, s.at.Port), s.at.Protocol, err)
	}
	b.have.record(s)
	return nil
}
