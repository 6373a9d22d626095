// Package identity holds the names by which the components of a cluster know one another. The
// issuer of certificates, the API server and the controllers have to agree on them.
package identity

import "strings"

// APIServerName is the DNS name that nodes and health checks verify in the API server's
// certificate, whichever address they dial. No other certificate of the cluster's CA has it.
const APIServerName = "kubernetes"

// The users of a node. A prefix is followed by the node's name.
const (
	KubeletPrefix = "system:node:"
	ProxyPrefix   = "system:kube-proxy:"
	// Proxies is the group of all users with ProxyPrefix.
	Proxies = "xebec:proxies"
	// SharedProxy is Kubernetes' user for the proxies of all nodes.
	SharedProxy = "system:kube-proxy"
)

// The groups of join tokens, by role.
const (
	NodeJoiners   = "system:bootstrappers:xebec:node"
	MasterJoiners = "system:bootstrappers:xebec:master"
)

// HostRecordPrefix, followed by a host's name, names the Secret in kube-system that records the host.
const HostRecordPrefix = "xebec-host-"

// RevocationPrefix starts the names of the Secrets in kube-system that revoke certificates.
const RevocationPrefix = "xebec-revoked-"

// IsRecord reports whether the Secret of that name in kube-system decides which credentials are
// valid.
func IsRecord(secret string) bool {
	return strings.HasPrefix(secret, HostRecordPrefix) || strings.HasPrefix(secret, RevocationPrefix)
}

const (
	// Administrator is the user of admin.conf.
	Administrator = "kubernetes-admin"
	// Manifests is the user that applies the masters' manifests and charts.
	Manifests = "system:xebec-manifests"
	// UserNamespace has a service account for each user of `xebec user add`.
	UserNamespace = "xebec-users"
)

// The paths of the join protocol on the API port; see docs/reference/format/join.md.
const (
	CAPath         = "/xebec/v1/ca"
	InfoPath       = "/xebec/v1/join/info"
	JoinNodePath   = "/xebec/v1/join/node"
	JoinMasterPath = "/xebec/v1/join/master"
	VerifierPath   = "/xebec/v1/join/verifier"
	RenewPath      = "/xebec/v1/renew"
)

// NodeMastersPath, on a kubelet's port, takes a JSON list of API addresses that the node adds to
// those it knows. A master with a new address finds its nodes by it.
const NodeMastersPath = "/xebec/v1/masters"

// RegistrySecret, in kube-system, holds the registry credentials that all nodes pull with. Every
// node may get it.
const RegistrySecret = "xebec-registries"

// The users of the controllers and the scheduler. Their built-in permissions take the group
// InProcess as well; over the network they have only what RBAC gives them.
const (
	ControllerManager = "system:kube-controller-manager"
	Scheduler         = "system:kube-scheduler"
	// InProcess is rejected in all credentials that arrive over the network. It is a group so that
	// aggregated API servers pass it back in their SubjectAccessReviews.
	InProcess = "xebec:in-process"
)

// NeedsInProcess reports whether a user's built-in permissions depend on the group InProcess.
func NeedsInProcess(user string) bool { return user == ControllerManager || user == Scheduler }
