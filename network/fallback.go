//go:build linux && !client

package network

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/linux/echo"
)

const (
	// rebootRounds outlasts the time for which a node that is starting still counts as Ready.
	rebootRounds = 12
	// A node that has just joined does not wait for that.
	newFor = 5 * time.Minute
)

// fallback decides when a node in the mode Auto changes between direct routes and VXLAN on its own
// link. Hosts may share a subnet that drops packets with pod addresses, as in a VPN or a cloud.
//
// It changes only while none of those paths works, so no working path is ever given up. If VXLAN
// fails too, it changes back.
type fallback struct {
	worked bool // a path has answered in this process
	silent int  // rounds in a row without an answer
}

// observe takes the paths of one round of probes. It returns those that a change would affect if it
// is due, and otherwise nil.
func (f *fallback) observe(self host, probed []path, failures map[string]failure) []path {
	affected := slices.DeleteFunc(slices.Clone(probed), func(p path) bool {
		return !p.onLink || p.transport != direct && !(self.fellBack && p.transport == overVXLAN)
	})
	if len(affected) == 0 {
		return nil
	}
	if slices.ContainsFunc(affected, func(p path) bool { return !failures[p.label()].silent }) {
		*f = fallback{worked: true}
		return nil
	}
	isNew := !f.worked && time.Since(time.Unix(self.created, 0)) < newFor
	if f.silent++; f.silent < failureThreshold || !isNew && f.silent < rebootRounds {
		return nil
	}
	return affected
}

// changeFallback records the other choice in the Node object, from which all hosts take it. It does
// nothing unless one of the hosts answers at its own address, because they may just be down.
func (r *router) changeFallback(ctx context.Context, f *fallback, self host, affected []path) error {
	sizes := map[netip.Addr]int{}
	for _, p := range affected {
		sizes[p.address()] = echo.Small
	}
	if replies, err := echo.Ping(self.address(), sizes, probeTimeout); err != nil || len(replies) == 0 {
		return err
	}
	f.silent = 0
	if self.fellBack {
		r.Logger.Warn("VXLAN does not reach the pods of the hosts on this link either; trying direct routes again")
		return r.annotate(ctx, map[string]any{fallbackAnnotation: nil})
	}
	r.Logger.Warn("direct routes do not reach the pods of the hosts on this link; using VXLAN")
	return r.annotate(ctx, map[string]any{fallbackAnnotation: VXLAN})
}
