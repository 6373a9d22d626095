package write

import (
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/registry"
)

// dropDuplicateOwners removes duplicate owner references and warns the client about them.
func dropDuplicateOwners(t *Target, obj registry.Object) {
	var kept []metav1.OwnerReference
	var twice []string
	if len(obj.GetOwnerReferences()) < 2 {
		return
	}
	seen := map[string]bool{}
	for _, ref := range obj.GetOwnerReferences() {
		text := ref.String()
		if seen[text] {
			twice = append(twice, string(ref.UID))
			continue
		}
		kept, seen[text] = append(kept, ref), true
	}
	if len(twice) == 0 {
		return
	}
	obj.SetOwnerReferences(kept)
	t.Warn(fmt.Sprintf(".metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, "+
		"and may reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: %v", strings.Join(twice, ", ")))
}
