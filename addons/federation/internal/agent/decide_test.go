package agent

import (
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

func TestDecide(t *testing.T) {
	deleting := metav1.ObjectMeta{DeletionTimestamp: &metav1.Time{}}
	for _, c := range []struct {
		name                       string
		object                     *object
		plain, takeOver, tombstone action
	}{
		{"absent", nil, apply, apply, confirmDeleted},
		{"the member's own", &object{}, refuseForeign, apply, confirmDeleted},
		{"from an ancestor", &object{revision: "r1"}, apply, apply, remove},
		{"current", &object{revision: "r2", fingerprint: "same"}, report, report, remove},
		{"changed in the member", &object{revision: "r2", fingerprint: "other"}, repair, repair, remove},
		{"from an unknown revision", &object{revision: "r3"}, refuseDiverged, refuseDiverged, refuseDiverged},
		{"being deleted", &object{ObjectMeta: deleting, revision: "r1"}, awaitDeletion, awaitDeletion, confirmDeleted},
	} {
		with := func(takeOver, tombstone bool) action {
			work := &api.WorkSpec{Revision: "r2", Ancestors: []string{"r1"}, TakeOver: takeOver, Delete: tombstone}
			return decide(work, api.WorkStatus{Fingerprint: "same"}, c.object)
		}
		got, want := [3]action{with(false, false), with(true, false), with(true, true)}, [3]action{c.plain, c.takeOver, c.tombstone}
		if got != want {
			t.Errorf("%s: got %v, want %v", c.name, got, want)
		}
	}
}
