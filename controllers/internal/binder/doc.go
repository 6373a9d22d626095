// Package binder binds PersistentVolumeClaims to PersistentVolumes, and keeps the phases of both.
//
// A binding is a pair of references: the volume's spec.claimRef and the claim's spec.volumeName.
// The binder writes them in four steps, and any leader can resume after any of them:
//
//  1. the volume's claimRef, with the UID of the claim
//  2. the volume's phase, Bound
//  3. the claim's volumeName, and the annotation pv.kubernetes.io/bind-completed
//  4. the claim's phase, Bound
//
// A user, a provisioner or the scheduler may take the first step instead. The binder creates and
// deletes no storage: an annotation on the claim asks an external provisioner for a volume, and the
// phase Released lets it delete one. Unlike in Kubernetes, a claim that restores a deleted one can
// take over its Released volume: see planRestore.
//
// The binder reads from caches that may be stale. It guarantees nevertheless:
//
//   - A volume is bound to one claim at most. Each write carries the resourceVersion that it was
//     planned from, so of two claims only one gets past step 1.
//   - A claim keeps its volume, because the API server lets volumeName be set only once. If two
//     volumes got past step 1 for one claim, the one that lost is made available again.
//   - A volume is Released, and a claim is Lost, only after the API server has confirmed that its
//     counterpart is gone.
package binder
