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

// The webhooks of both kinds are called by package admission.
func validatingWebhookConfigurations() *Resource {
	return &Resource{
		Group: "admissionregistration.k8s.io", Version: "v1", Kind: "ValidatingWebhookConfiguration",
		Name: "validatingwebhookconfigurations", Singular: "validatingwebhookconfiguration", Categories: []string{"api-extensions"},
		Prefix:         "validatingwebhookconfigurations",
		New:            func() Object { return &admissionregistrationv1.ValidatingWebhookConfiguration{} },
		NewList:        func() runtime.Object { return &admissionregistrationv1.ValidatingWebhookConfigurationList{} },
		BareFinalizers: true,
		RequireVersion: true,

		Default:       change(defaults.ValidatingWebhookConfiguration),
		PrepareCreate: change(func(c *admissionregistrationv1.ValidatingWebhookConfiguration) { c.Generation = 1 }),
		PrepareUpdate: changeFrom(func(c, old *admissionregistrationv1.ValidatingWebhookConfiguration) {
			countChange(c, old, c.Webhooks, old.Webhooks)
		}),
		Validate: answerFrom(func(c, old *admissionregistrationv1.ValidatingWebhookConfiguration) field.ErrorList {
			errs := validation.ValidatingWebhookConfiguration(c, old)
			for i, w := range c.Webhooks {
				errs = append(errs, conditions(field.NewPath("webhooks").Index(i), w.MatchConditions)...)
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

		Default:       change(defaults.MutatingWebhookConfiguration),
		PrepareCreate: change(func(c *admissionregistrationv1.MutatingWebhookConfiguration) { c.Generation = 1 }),
		PrepareUpdate: changeFrom(func(c, old *admissionregistrationv1.MutatingWebhookConfiguration) {
			countChange(c, old, c.Webhooks, old.Webhooks)
		}),
		Validate: answerFrom(func(c, old *admissionregistrationv1.MutatingWebhookConfiguration) field.ErrorList {
			errs := validation.MutatingWebhookConfiguration(c, old)
			for i, w := range c.Webhooks {
				errs = append(errs, conditions(field.NewPath("webhooks").Index(i), w.MatchConditions)...)
			}
			return errs
		}),

		Columns: webhookColumns,
		Cells: cells(func(c *admissionregistrationv1.MutatingWebhookConfiguration, now time.Time) []any {
			return []any{c.Name, int64(len(c.Webhooks)), age(c.CreationTimestamp.Time, now)}
		}),
	}
}

// conditions checks that expressions can be evaluated.
func conditions(path *field.Path, list []admissionregistrationv1.MatchCondition) field.ErrorList {
	r := &reader{compiler: expression.New()}
	for i, c := range list {
		r.read(path.Child("matchConditions").Index(i).Child("expression"), strings.TrimSpace(c.Expression), expression.Sees{Authorizer: true}, cel.BoolType)
	}
	return r.errs
}
