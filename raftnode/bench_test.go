package raftnode

import (
	"context"
	"testing"
)

// BenchmarkPropose has 64 clients write through the leader of three members. The disks are in
// memory, so it measures the CPU time of raft, batching and loopback.
func BenchmarkPropose(b *testing.B) {
	c := newCluster(b, 3, nil)
	leader := c.leader()
	command := make([]byte, 256)
	b.SetParallelism(32)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if _, err := leader.Propose(context.Background(), command); err != nil {
				b.Error(err)
				return
			}
		}
	})
}

// BenchmarkReadIndex is the same for linearizable reads at a follower.
func BenchmarkReadIndex(b *testing.B) {
	c := newCluster(b, 3, nil)
	follower := c.follower()
	b.SetParallelism(32)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			if err := follower.ReadIndex(context.Background()); err != nil {
				b.Error(err)
				return
			}
		}
	})
}
