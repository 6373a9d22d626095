package custom

import (
	"testing"
	"time"

	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func definition(plural, kind string, age time.Duration, short ...string) *apiextensionsv1.CustomResourceDefinition {
	return &apiextensionsv1.CustomResourceDefinition{
		ObjectMeta: metav1.ObjectMeta{Name: plural + ".example.com", CreationTimestamp: metav1.NewTime(time.Unix(1e9, 0).Add(-age))},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{Group: "example.com", Names: apiextensionsv1.CustomResourceDefinitionNames{
			Plural: plural, Singular: plural[:len(plural)-1], Kind: kind, ListKind: kind + "List", ShortNames: short,
		}},
	}
}

func TestSettle(t *testing.T) {
	first, second := definition("widgets", "Widget", time.Hour, "w"), definition("wheels", "Wheel", 0, "w")
	all := []*apiextensionsv1.CustomResourceDefinition{first, second}
	state := func(crd *apiextensionsv1.CustomResourceDefinition, names, established apiextensionsv1.ConditionStatus) {
		t.Helper()
		for kind, want := range map[apiextensionsv1.CustomResourceDefinitionConditionType]apiextensionsv1.ConditionStatus{
			apiextensionsv1.NamesAccepted: names, apiextensionsv1.Established: established,
		} {
			if c := apihelpers.FindCRDCondition(crd, kind); c == nil || c.Status != want {
				t.Errorf("%s: %s is %v, want %s", crd.Name, kind, c, want)
			}
		}
	}
	// The older CRD gets the name, whichever is reconciled first.
	ReconcileStatus(second, all)
	state(second, "False", "False")
	if c := apihelpers.FindCRDCondition(second, apiextensionsv1.NamesAccepted); c.Reason != "ShortNamesConflict" || c.Message != `"w" is already in use` {
		t.Errorf("the conflict is told as %+v", c)
	}
	ReconcileStatus(first, all)
	state(first, "True", "True")
	if first.Status.AcceptedNames.Plural != "widgets" {
		t.Errorf("accepted names %+v", first.Status.AcceptedNames)
	}

	// When that CRD is deleted, the other one gets the name.
	ReconcileStatus(second, all[1:])
	state(second, "True", "True")

	// A definition that has lost a name stays established.
	second.Spec.Names.ShortNames = []string{"x"}
	third := definition("xylophones", "Xylophone", 0, "x")
	ReconcileStatus(third, []*apiextensionsv1.CustomResourceDefinition{third})
	ReconcileStatus(second, []*apiextensionsv1.CustomResourceDefinition{second, third})
	state(second, "False", "True")
}
