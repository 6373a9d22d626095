//go:build linux && !client

package host

import (
	"fmt"
	"net"
)

// Lock excludes other runs of Init, Join, Move and Reset, and an upgrade's watchdog. The lock is an
// abstract socket, which leaves no file; the directory's own lock is taken by the master when it
// renews admin.conf.
//
// Commands take their locks in this order:
//
//  1. remote.Host.Lock on each host, for a whole run over SSH.
//  2. The cluster's lock (package clusterlock), for `cluster apply`, `upgrade`, `rotate` and `remove`.
//  3. The socket @xebec-step, for one step of `cluster apply`. A run waits for that of a killed one.
//  4. This lock, which no command waits for, except to follow a new address.
func Lock() (unlock func(), err error) {
	l, err := net.Listen("unix", "@xebec-setup")
	if err != nil {
		return nil, fmt.Errorf("another `xebec init`, `join`, `move`, `upgrade` or `reset` is running on this host: wait for it to end (%w)", err)
	}
	return func() { l.Close() }, nil
}
