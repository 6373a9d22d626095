// Package scheduler compares Xebec's scheduler with a stock kube-scheduler: `make upstream-scheduler`.
//
// Each seed gives a random cluster, which both schedulers watch on one API server. Random pods are
// then submitted to one and to the other, and the cluster is restored in between. The two must
// reject a pod for the same reasons, accept each other's choice of a node, and preempt the same pods.
// Scores are not compared, because both break ties at random.
package scheduler
