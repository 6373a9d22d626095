package raftnode

import "time"

// Await is the former name of ReadIndexAsync.
//
// Deprecated: Use [Node.ReadIndexAsync].
func (n *Node) Await(limit time.Duration, done func(error)) { n.ReadIndexAsync(limit, done) }
