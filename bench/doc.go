// Package bench measures a store that speaks the etcd v3 API: Xebec and, for comparison, etcd, side by side on one machine.
//
// A [Row] is one kind of load; the table [Rows] lists them. A [Suite] runs each row against each [System] in turn, A B A B, so that whatever else
// the machine does meets both. Every run has servers that are processes of their own and start on empty data directories, with fsync, and leaves
// one [Sample] for each row of its series. [Table] prints the medians, and which goals they meet.
//
// The figures of the servers (CPU, memory, bytes written) are the kernel's, from /proc, summed over all members. CPU per operation is the one to trust
// most: clients and servers share the cores, so that throughput also depends on what the client costs.
package bench
