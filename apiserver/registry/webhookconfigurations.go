package registry

import (
	"strings"
	"time"

	"github.com/google/cel-go/cel"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/xebec-io/xebec/api/defaults"
	"github.com/xebec-io/xebec/api/validation"
	"github.com/xebec-io/xebec/apiserver/expression"
)

var webhookColumns = []metav1.TableColumnDefinition{
	nameColumn, numberColumn("Webhooks", "Webhooks indicates the number of webhooks registered in this configuration"), ageColumn,
}

// Package admission calls the validating and the mutating webhooks.
func validatingWebhookConfigurations() *Resource {
	return &Resource{
		Group: "admissionregistration.k8s.io", Version: "v1", Kind: "ValidatingWebhookConfiguration",
		Name: "validatingwebhookconfigurations", Singular: "validatingwebhookconfiguration", Categories: []string{"api-extensions"},
		Prefix:         "validatingwebhookconfigurations",
		New:            func() Object { return &admissionregistrationv1.ValidatingWebhookConfiguration{} },
		NewList:        func() runtime.Object { return &admissionregistrationv1.ValidatingWebhookConfigurationList{} },
		BareFinalizers: true,
		RequireVersion: true,

		Default:       mutator(defaults.ValidatingWebhookConfiguration),
		PrepareCreate: mutator(func(c *admissionregistrationv1.ValidatingWebhookConfiguration) { c.Generation = 1 }),
		PrepareUpdate: mutatorWithOld(func(c, old *admissionregistrationv1.ValidatingWebhookConfiguration) {
			bumpGeneration(c, old, c.Webhooks, old.Webhooks)
		}),
		Validate: typedWithOld(func(c, old *admissionregistrationv1.ValidatingWebhookConfiguration) field.ErrorList {
			errs := validation.ValidatingWebhookConfiguration(c, old)
			for i, w := range c.Webhooks {
				errs = append(errs, compileMatchConditions(field.NewPath("webhooks").Index(i), w.MatchConditions)...)
			}
			return errs
		}),

		Columns: webhookColumns,
		Cells: cells(func(c *admissionregistrationv1.ValidatingWebhookConfiguration, now time.Time) []any {
			return []any{c.Name, int64(len(c.Webhooks)), age(c.CreationTimestamp.Time, now)}
		}),
	}
}

func mutatingWebhookConfigurations() *Resource {
	return &Resource{
		Group: "admissionregistration.k8s.io", Version: "v1", Kind: "MutatingWebhookConfiguration",
		Name: "mutatingwebhookconfigurations", Singular: "mutatingwebhookconfiguration", Categories: []string{"api-extensions"},
		Prefix:         "mutatingwebhookconfigurations",
		New:            func() Object { return &admissionregistrationv1.MutatingWebhookConfiguration{} },
		NewList:        func() runtime.Object { return &admissionregistrationv1.MutatingWebhookConfigurationList{} },
		BareFinalizers: true,
		RequireVersion: true,

		Default:       mutator(defaults.MutatingWebhookConfiguration),
		PrepareCreate: mutator(func(c *admissionregistrationv1.MutatingWebhookConfiguration) { c.Generation = 1 }),
		PrepareUpdate: mutatorWithOld(func(c, old *admissionregistrationv1.MutatingWebhookConfiguration) {
			bumpGeneration(c, old, c.Webhooks, old.Webhooks)
		}),
		Validate: typedWithOld(func(c, old *admissionregistrationv1.MutatingWebhookConfiguration) field.ErrorList {
			errs := validation.MutatingWebhookConfiguration(c, old)
			for i, w := range c.Webhooks {
				errs = append(errs, compileMatchConditions(field.NewPath("webhooks").Index(i), w.MatchConditions)...)
			}
			return errs
		}),

		Columns: webhookColumns,
		Cells: cells(func(c *admissionregistrationv1.MutatingWebhookConfiguration, now time.Time) []any {
			return []any{c.Name, int64(len(c.Webhooks)), age(c.CreationTimestamp.Time, now)}
		}),
	}
}

// compileMatchConditions checks that the match conditions of a webhook compile.
func compileMatchConditions(path *field.Path, list []admissionregistrationv1.MatchCondition) field.ErrorList {
	r := &policyChecker{compiler: expression.New()}
	for i, c := range list {
		r.compile(path.Child("matchConditions").Index(i).Child("expression"), strings.TrimSpace(c.Expression), expression.Variables{Authorizer: true}, cel.BoolType)
	}
	return r.errs
}
