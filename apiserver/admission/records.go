package admission

import (
	"cmp"
	"context"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/authz"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// guardRecords reserves host records and revocations for cluster administrators. They are Secrets,
// but writing one yields a node's certificates, and deleting one undoes a revocation.
func guardRecords(_ context.Context, a *Attributes, cluster Cluster) error {
	if a.User == nil || a.Namespace != metav1.NamespaceSystem || !identity.IsRecord(cmp.Or(a.Object, a.Old).GetName()) {
		return nil
	}
	if ok, _ := cluster.Allowed(authz.Attributes{User: a.User, Verb: "*", Group: "*", Resource: "*"}); !ok {
		return forbidden(a, "this name is reserved for a host record or a revocation, which takes the role cluster-admin to change")
	}
	return nil
}
