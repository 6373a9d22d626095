package custom

import (
	"errors"
	"fmt"
	"slices"

	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
)

// ReconcileStatus updates the accepted names and the conditions of a CRD, given the other CRDs. A
// name belongs to the CRD that claimed it first, until that CRD is deleted.
func ReconcileStatus(crd *apiextensionsv1.CustomResourceDefinition, others []*apiextensionsv1.CustomResourceDefinition) {
	setApprovalCondition(crd)
	if slices.Equal(names(crd.Spec.Names), names(crd.Status.AcceptedNames)) && apihelpers.IsCRDConditionTrue(crd, apiextensionsv1.NamesAccepted) {
		return
	}
	resources, kinds := map[string]bool{}, map[string]bool{}
	for _, other := range others {
		if other.Spec.Group != crd.Spec.Group || other.Name == crd.Name {
			continue
		}
		taken := []apiextensionsv1.CustomResourceDefinitionNames{other.Status.AcceptedNames}
		if apihelpers.FindCRDCondition(other, apiextensionsv1.NamesAccepted) == nil && before(other, crd) {
			// The older CRD wins; another master may be about to record that.
			taken = append(taken, other.Spec.Names)
		}
		for _, n := range taken {
			for _, name := range append([]string{n.Plural, n.Singular}, n.ShortNames...) {
				resources[name] = true
			}
			kinds[n.Kind], kinds[n.ListKind] = true, true
		}
	}
	condition := apiextensionsv1.CustomResourceDefinitionCondition{
		Type: apiextensionsv1.NamesAccepted, Status: apiextensionsv1.ConditionTrue, Reason: "NoConflicts", Message: "no conflicts found",
	}
	reject := func(reason string, err error) {
		condition.Status, condition.Reason, condition.Message = apiextensionsv1.ConditionFalse, reason, err.Error()
	}
	wanted, accepted := crd.Spec.Names, &crd.Status.AcceptedNames
	accept := func(wanted string, has *string, taken map[string]bool, reason string) {
		if wanted != *has && taken[wanted] {
			reject(reason, inUse(wanted))
			return
		}
		*has = wanted
	}
	accept(wanted.Plural, &accepted.Plural, resources, "PluralConflict")
	accept(wanted.Singular, &accepted.Singular, resources, "SingularConflict")
	var conflicts []error
	for _, name := range wanted.ShortNames {
		if resources[name] && !slices.Contains(accepted.ShortNames, name) {
			conflicts = append(conflicts, inUse(name))
		}
	}
	if len(conflicts) > 0 {
		reject("ShortNamesConflict", errors.Join(conflicts...))
	} else {
		accepted.ShortNames = wanted.ShortNames
	}
	accept(wanted.Kind, &accepted.Kind, kinds, "KindConflict")
	accept(wanted.ListKind, &accepted.ListKind, kinds, "ListKindConflict")
	accepted.Categories = wanted.Categories
	apihelpers.SetCRDCondition(crd, condition)

	// A CRD stays Established once it is. Every master serves a CRD as soon as it reads that
	// condition, so no delay is needed.
	switch {
	case apihelpers.IsCRDConditionTrue(crd, apiextensionsv1.Established):
	case condition.Status == apiextensionsv1.ConditionTrue:
		apihelpers.SetCRDCondition(crd, apiextensionsv1.CustomResourceDefinitionCondition{
			Type: apiextensionsv1.Established, Status: apiextensionsv1.ConditionTrue, Reason: "InitialNamesAccepted", Message: "the initial names have been accepted",
		})
	default:
		apihelpers.SetCRDCondition(crd, apiextensionsv1.CustomResourceDefinitionCondition{
			Type: apiextensionsv1.Established, Status: apiextensionsv1.ConditionFalse, Reason: "NotAccepted", Message: "not all names are accepted",
		})
	}
}

func inUse(name string) error { return fmt.Errorf("%q is already in use", name) }

// names flattens all names of a CRD into one list.
func names(n apiextensionsv1.CustomResourceDefinitionNames) []string {
	return slices.Concat([]string{n.Plural, n.Singular, n.Kind, n.ListKind, ""}, n.ShortNames, []string{""}, n.Categories)
}

// before orders CRDs by creation time, then by name.
func before(a, b *apiextensionsv1.CustomResourceDefinition) bool {
	if a.CreationTimestamp.Equal(&b.CreationTimestamp) {
		return a.Name < b.Name
	}
	return a.CreationTimestamp.Before(&b.CreationTimestamp)
}

// setApprovalCondition sets the API approval condition of a CRD in a protected Kubernetes group.
func setApprovalCondition(crd *apiextensionsv1.CustomResourceDefinition) {
	if !apihelpers.IsProtectedCommunityGroup(crd.Spec.Group) {
		return
	}
	c := apiextensionsv1.CustomResourceDefinitionCondition{Type: apiextensionsv1.KubernetesAPIApprovalPolicyConformant, Status: apiextensionsv1.ConditionFalse}
	state, reason := apihelpers.GetAPIApprovalState(crd.Annotations)
	c.Message = reason
	switch state {
	case apihelpers.APIApprovalInvalid:
		c.Reason = "InvalidAnnotation"
	case apihelpers.APIApprovalMissing:
		c.Reason = "MissingAnnotation"
	case apihelpers.APIApproved:
		c.Status, c.Reason = apiextensionsv1.ConditionTrue, "ApprovedAnnotation"
	case apihelpers.APIApprovalBypassed:
		c.Reason = "UnapprovedAnnotation"
	}
	apihelpers.SetCRDCondition(crd, c)
}

// Established reports whether a CRD's resources are served.
func Established(crd *apiextensionsv1.CustomResourceDefinition) bool {
	return apihelpers.IsCRDConditionTrue(crd, apiextensionsv1.Established) || apihelpers.IsCRDConditionTrue(crd, apiextensionsv1.NamesAccepted)
}
