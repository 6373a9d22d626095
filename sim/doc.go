// Package sim is a deterministic simulator for the store. It runs a cluster of production code, one
// goroutine at a time, on simulated disks, links and clocks, and injects faults chosen by a seed.
//
// Each member is a real etcd.Member on a real raftnode.Node, wal.Log, store.Store and snapshot.Dir.
// The World's event loop replaces the transport (network.go) and the goroutine scheduler (task.go).
//
// The network drops, delays, duplicates and reorders messages, and partitions in one or both
// directions. Members pause, lose power (also in the middle of a write), get disk errors, and
// restart from what their disks then hold. An operator and the autopilot add, promote, remove,
// replace and move members, and the wall clocks jump. Meanwhile clients write, read, watch, hold
// leases and attempt what they are not permitted to do. After a while the faults stop, and the
// cluster must recover and converge.
//
// Disks also hang or crawl, and connections swallow data (hangs.go). A healthy quorum must make
// progress while the faults last (progress.go).
//
// In some worlds the cluster follows another store and is promoted (follow.go).
//
// checker.go lists the invariants, and package model is the reference that responses must equal.
//
// # Determinism
//
// The seed determines everything except the background work of Pebble and of the store's garbage
// collection. Their files may differ between runs, but the store's responses and the entry that it
// restarts from do not: it flushes only when the World says so, and the data stays far below the
// size at which Pebble would flush by itself. The same seed therefore gives the same trace, whose
// hash is Report.Trace.
package sim
