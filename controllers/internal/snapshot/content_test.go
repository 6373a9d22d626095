package snapshot

import (
	"testing"

	snapshotv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumesnapshot/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestSecretAnnotations(t *testing.T) {
	snapshot := &snapshotv1.VolumeSnapshot{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "nightly", UID: "u"}}
	for _, c := range []struct{ namespace, name, want string }{
		{"", "", "/"},
		{"storage", "key", "storage/key"},
		{"${volumesnapshot.namespace}", "${volumesnapshot.name}-key", "shop/nightly-key"},
		{"${volumesnapshotcontent.name}", "${volumesnapshotcontent.name}", "snapcontent-u/snapcontent-u"},
		{"${volumesnapshot.name}", "key", "parameter " + secretNamespaceParameter + " cannot use ${volumesnapshot.name}"},
		{"storage", "${pvc.name}", "parameter " + secretNameParameter + " cannot use ${pvc.name}"},
		{"storage", "", "parameter " + secretNameParameter + ` must be a valid name, not ""`},
		{"a.b", "key", "parameter " + secretNamespaceParameter + ` must be a valid name, not "a.b"`},
	} {
		parameters := map[string]string{}
		for key, value := range map[string]string{secretNamespaceParameter: c.namespace, secretNameParameter: c.name} {
			if value != "" {
				parameters[key] = value
			}
		}
		annotations, err := secretAnnotations(snapshot, parameters)
		got := annotations[secretNamespaceAnnotation] + "/" + annotations[secretNameAnnotation]
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s/%s: got %q, want %q", c.namespace, c.name, got, c.want)
		}
	}
}
