// Package nft programs a rules.Table into the kernel, using nftables over netlink.
//
// Each IP family has a table with only a few rules, which rarely change. They look Services up in
// maps. A frontend has one element in the map "services", which selects a chain that picks one of N
// endpoints, and N elements in the map "endpoints". Changing a Service therefore writes only that
// Service's elements, regardless of how many Services exist. Each write is one atomic transaction.
//
//	map services  { 10.96.0.1 . tcp . 443 : jump pick-cluster-3 ; 0.0.0.0 . tcp . 30080 : jump pick-any-masquerade-3 }
//	map endpoints { 10.96.0.1 . tcp . 443 . 0 : 10.213.0.11 . 6443 ; ... . 1 : ... ; ... . 2 : ... }
//	chain pick-cluster-3 { dnat to the element of endpoints for (daddr . protocol . dport . random mod 3) }
//
// The kernel still validates all of "services" when a jump is added, which takes 5 ms for 10,000. A
// second lookup, from a number to the chain, would avoid that, but makes `nft list` 1.0 abort.
package nft

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"

	"github.com/xebec-io/xebec/internal/linux/nft"
	"github.com/xebec-io/xebec/proxy/rules"
)

// Config describes the network of a Kernel. Its lists have at most one entry for each family. Only
// the families that have a range are served, or IPv4 if there is no range.
type Config struct {
	// ServiceRanges reject the connections that belong to no frontend.
	ServiceRanges []netip.Prefix
	// PodRanges tell pods from clients outside the cluster.
	PodRanges []netip.Prefix
	// IPVS leaves the choice of the endpoint to IPVS, whose virtual servers the caller provides. That
	// excludes host ports, a target's internal endpoints, and node ports on other addresses than
	// IPVSAddresses.
	IPVS          bool
	IPVSAddresses []netip.Addr
}

// Kernel is the nftables proxy backend for one network namespace. It is not safe for concurrent
// use.
type Kernel struct {
	conn   *nftables.Conn
	tables []*table

	wanted  rules.Table
	written bool // the kernel has wanted; otherwise the next write replaces the tables
	// chainLimit is the number of chains at which the tables are replaced, to drop the unused ones.
	chainLimit int

	// What Tidy has to do.
	staleFlows   map[rules.Frontend]bool
	staleClients bool
	ended        endedRoutes
	nextScan     time.Time                     // for ended
	orphanFlows  bool                          // there may be flows of Services that this Kernel has never known
	hostPorts    map[rules.Frontend]netip.Addr // the pods that the loopback address leads to
	deleteFlows  func(netlink.ConntrackTableType, netlink.InetFamily, ...netlink.CustomConntrackFilter) (uint, error)
}

// Open is [Config.Open] for one Service range.
func Open(serviceRange netip.Prefix) (*Kernel, error) {
	return Config{ServiceRanges: []netip.Prefix{serviceRange}}.Open()
}

// Open connects to the kernel in the current network namespace and changes nothing. The rules of an
// earlier process keep serving until the first write replaces them in one transaction.
func (c Config) Open() (*Kernel, error) {
	conn, err := nft.Connect(nftables.AsLasting())
	if err != nil {
		return nil, err
	}
	k := &Kernel{
		conn: conn, wanted: rules.Table{}, staleFlows: map[rules.Frontend]bool{}, hostPorts: map[rules.Frontend]netip.Addr{},
		ended: endedRoutes{}, deleteFlows: netlink.ConntrackDeleteFilters,
	}
	ranges := slices.Concat(c.ServiceRanges, c.PodRanges)
	for _, f := range families {
		if f.rangeIn(ranges).IsValid() || f.Family == nft.IPv4 && !slices.ContainsFunc(ranges, netip.Prefix.IsValid) {
			t, err := openTable(f, c)
			if err != nil {
				return nil, errors.Join(err, k.Close())
			}
			k.tables = append(k.tables, t)
		}
	}
	return k, nil
}

// Close closes the netlink connections. The rules stay in place, so that Services keep working
// while the proxy restarts.
func (k *Kernel) Close() error {
	err := k.conn.CloseLasting()
	for _, t := range k.tables {
		err = errors.Join(err, t.watch.Close())
	}
	return err
}

// Intact reports whether the rules are as last written. If another program has removed any of them,
// the next write restores them.
func (k *Kernel) Intact() bool {
	for _, t := range k.tables {
		k.written = k.written && t.watch.Intact()
	}
	return k.written
}

// Remove deletes the tables of both families, if there are any.
func (k *Kernel) Remove() (err error) {
	k.written = false
	for _, f := range families {
		err = errors.Join(err, nft.Remove(f.tables(), tableName))
	}
	return err
}

// Apply programs next into the kernel, writing only the difference from the previous table. It is
// Intact, Update and Tidy in one call, so it can fail after the rules are in place.
func (k *Kernel) Apply(next rules.Table) error {
	k.Intact()
	if err := k.Update(k.wanted.Diff(next)); err != nil {
		return err
	}
	return k.Tidy()
}

// Update programs a change in one transaction, which has only the elements that differ.
// If it fails, the change is remembered, and the next call writes everything.
func (k *Kernel) Update(change rules.Change) error {
	for f, next := range change {
		var old *rules.Target
		if target, known := k.wanted[f]; known {
			old = &target
		}
		if t := k.tableOf(f); t != nil {
			k.noteForTidy(f, old, next)
			if k.written {
				t.change(f, old, next)
			}
		}
	}
	k.wanted.Update(change)
	// The difference cannot be written if another program has removed what it refers to.
	if k.written && k.chains() < k.chainLimit && k.commit() == nil {
		return nil
	}
	return k.rewrite()
}

// rewrite replaces the tables in one transaction, and carries the session affinities over.
func (k *Kernel) rewrite() error {
	// After a failed transaction, the connection may hold responses that nobody has read.
	conn, err := nft.Connect(nftables.AsLasting())
	if err != nil {
		return err
	}
	_ = k.conn.CloseLasting() // Nothing is buffered in it.
	k.conn = conn
	for _, t := range k.tables {
		// There may be no table yet. At worst, clients lose their session affinity.
		clients, _, _ := t.readClients(k.conn, k.wanted)
		t.reset(k.conn)
		t.tx.Add(t.affinity, clients)
	}
	for f, target := range k.wanted {
		if t := k.tableOf(f); t != nil {
			t.change(f, nil, &target)
			k.noteForTidy(f, nil, &target)
		}
	}
	k.orphanFlows, k.chainLimit = true, 2*k.chains()+spareChains
	return k.commit()
}

// spareChains keeps a table with few chains from being replaced often.
const spareChains = 256

func (k *Kernel) chains() (n int) {
	for _, t := range k.tables {
		n += len(t.chains)
	}
	return n
}

func (k *Kernel) commit() error {
	staged := false
	for _, t := range k.tables {
		staged = t.stage() || staged
	}
	if !staged {
		return nil
	}
	k.written = false
	for _, t := range k.tables { // They share the connection, so the first sends all.
		if err := t.tx.Commit(); err != nil {
			return err
		}
	}
	k.written = true
	k.noteWritten()
	return nil
}

func (k *Kernel) noteWritten() {
	for _, t := range k.tables {
		t.watch.Written(t.tx.Rules, t.tx.Elements)
	}
}

// Tidy does the slower work that follows an Update: it deletes the session affinities and flows
// that lead to former endpoints, and opens the way from the loopback address to host ports. What
// fails is tried again by the next call.
func (k *Kernel) Tidy() error {
	if !k.written {
		return nil
	}
	var errs []error
	if k.staleClients {
		if err := k.forgetClients(); err != nil {
			errs = append(errs, fmt.Errorf("delete session affinities to former endpoints: %w", err))
		}
	}
	if len(k.staleFlows) > 0 || k.orphanFlows {
		if err := k.forgetFlows(); err != nil {
			errs = append(errs, fmt.Errorf("delete UDP flows to former endpoints: %w", err))
		}
	}
	if err := k.forgetEnded(); err != nil {
		errs = append(errs, fmt.Errorf("delete TCP flows to terminated pods: %w", err))
	}
	for _, pod := range slices.Compact(slices.SortedFunc(maps.Values(k.hostPorts), netip.Addr.Compare)) {
		errs = append(errs, routeLoopback(pod))
	}
	return errors.Join(errs...)
}

func (k *Kernel) noteForTidy(f rules.Frontend, old, next *rules.Target) {
	if mayHaveStaleFlows(f, old, next) {
		k.staleFlows[f] = true
	}
	k.ended.note(f, old, next)
	k.staleClients = k.staleClients || old != nil && old.Affinity > 0
	if delete(k.hostPorts, f); next != nil && needsLoopback(f, *next) {
		k.hostPorts[f] = next.Endpoints[0].Addr()
	}
}

// tableOf returns nil if the frontend's family is not served.
func (k *Kernel) tableOf(f rules.Frontend) *table {
	for _, t := range k.tables {
		if t.Has(f.Address) {
			return t
		}
	}
	return nil
}
