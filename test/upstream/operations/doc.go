// Package operations compares what an operator sees of `xebec store` and of etcd: metrics, alerts,
// and what works without a quorum. Run `make upstream-etcd-operations`.
package operations
