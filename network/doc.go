// Package network connects the pods of a node to the pods of other nodes.
//
// Each node has a pod CIDR, and its pods are attached to a local bridge (see [Config.WriteCNI]). [Run]
// makes the node a router with a route to each other node's pod CIDR: directly, through VXLAN or
// through WireGuard, as [Mode] describes. It also masquerades pod traffic to destinations other than
// pods, which have no route back to pod IPs. [Policies] enforces NetworkPolicy.
//
// Each IP family has its own paths. Tunnels run between the hosts' primary addresses and carry both.
//
// Everything is set up in the caller's network namespace. Setup is idempotent across restarts.
package network
