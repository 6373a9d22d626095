package upkeep

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/xebec-io/xebec/apiserver/expression"
	"github.com/xebec-io/xebec/apiserver/openapi"
	"github.com/xebec-io/xebec/apiserver/registry"
)

// checkPolicies type-checks the expressions of validating admission policies and writes the
// warnings to their status. It then waits for the next change of a policy.
func (c *Controller) checkPolicies(ctx context.Context) error {
	resource := c.resource(admissionregistrationv1.GroupName, "validatingadmissionpolicies")
	return syncAndWait(ctx, c, resource, func(policies []*admissionregistrationv1.ValidatingAdmissionPolicy) error {
		for _, p := range policies {
			if p.Status.ObservedGeneration >= p.Generation {
				continue
			}
			warnings, err := typeCheck(p, c.Table.View())
			if err != nil {
				return fmt.Errorf("validatingadmissionpolicy %s: %w", p.Name, err)
			}
			err = c.Writer.Act(ctx, c.target(resource, "", p.Name), func(obj registry.Object) error {
				if status := &obj.(*admissionregistrationv1.ValidatingAdmissionPolicy).Status; obj.GetGeneration() == p.Generation {
					status.ObservedGeneration, status.TypeChecking = p.Generation, &admissionregistrationv1.TypeChecking{ExpressionWarnings: warnings}
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("validatingadmissionpolicy %s: %w", p.Name, err)
			}
		}
		return nil
	})
}

// typeCheck compiles a policy's validations against each kind that the policy names.
func typeCheck(p *admissionregistrationv1.ValidatingAdmissionPolicy, view *registry.View) ([]admissionregistrationv1.ExpressionWarning, error) {
	vars := expression.Variables{Params: p.Spec.ParamKind != nil, Authorizer: true}
	var params *spec.Schema
	if k := p.Spec.ParamKind; k != nil {
		if resource := view.Kind(schema.FromAPIVersionAndKind(k.APIVersion, k.Kind)); resource != nil {
			params = openapi.Resolved(resource)
		}
	}
	type expected struct {
		row      *registry.Resource
		compiler *expression.Compiler
	}
	var kinds []expected
	for _, resource := range matchedResources(p, view) {
		c := expression.NewTyped(openapi.Resolved(resource), params)
		for _, v := range p.Spec.Variables {
			// The expressions that use it will report the error.
			_ = c.Define(v.Name, v.Expression, vars)
		}
		kinds = append(kinds, expected{resource, c})
	}
	var warnings []admissionregistrationv1.ExpressionWarning
	check := func(path *field.Path, text string) error {
		var found []string
		for _, k := range kinds {
			why, err := k.compiler.Misfit(text, vars)
			if err != nil {
				return err
			}
			if why != "" {
				found = append(found, fmt.Sprintf("%v: %s\n", k.row.GroupVersion().WithKind(k.row.Kind), why))
			}
		}
		if len(found) > 0 {
			warnings = append(warnings, admissionregistrationv1.ExpressionWarning{FieldRef: path.String(), Warning: strings.Join(found, "\n")})
		}
		return nil
	}
	for i, v := range p.Spec.Validations {
		path := field.NewPath("spec", "validations").Index(i)
		if err := check(path.Child("expression"), v.Expression); err != nil {
			return nil, err
		}
		if v.MessageExpression == "" {
			continue
		}
		if err := check(path.Child("messageExpression"), v.MessageExpression); err != nil {
			return nil, err
		}
	}
	return warnings, nil
}

// matchedResources returns up to ten resources that a policy's rules name without a wildcard. A
// policy that names more is unlikely to access their specific fields.
func matchedResources(p *admissionregistrationv1.ValidatingAdmissionPolicy, view *registry.View) (resources []*registry.Resource) {
	const most = 10
	if p.Spec.MatchConstraints == nil {
		return nil
	}
	for _, rule := range p.Spec.MatchConstraints.ResourceRules {
		for _, group := range rule.APIGroups {
			for _, version := range rule.APIVersions {
				for _, resource := range rule.Resources {
					row := view.Resource(schema.GroupVersionResource{Group: group, Version: version, Resource: resource})
					if row != nil && row.New != nil && !slices.Contains(resources, row) && len(resources) < most {
						resources = append(resources, row)
					}
				}
			}
		}
	}
	slices.SortFunc(resources, func(a, b *registry.Resource) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Kind, b.Kind))
	})
	return resources
}
