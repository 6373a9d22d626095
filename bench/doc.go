// Package bench benchmarks stores that serve the etcd v3 API: Xebec and etcd, side by side on one
// machine.
//
// A [Row] is one workload, and [Rows] lists them. A [Suite] interleaves the runs of each [System],
// A B A B, so that other load on the machine affects both alike. Every run starts server processes
// on empty data directories, with fsync, and yields one [Sample] for each row of its series.
// [Table] prints the medians and which goals they meet.
//
// The servers' CPU time, memory and bytes written come from /proc, summed over all members. CPU per
// operation is the most reliable figure: clients and servers share the cores, so throughput also
// depends on the client's cost.
package bench
