package defaults

import (
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ValidatingWebhookConfiguration sets the defaults of webhooks. Their failurePolicy defaults to
// Fail.
func ValidatingWebhookConfiguration(c *admissionregistrationv1.ValidatingWebhookConfiguration) {
	for i := range c.Webhooks {
		w := &c.Webhooks[i]
		setNew(&w.FailurePolicy, admissionregistrationv1.Fail)
		setNew(&w.MatchPolicy, admissionregistrationv1.Equivalent)
		setNew(&w.NamespaceSelector, metav1.LabelSelector{})
		setNew(&w.ObjectSelector, metav1.LabelSelector{})
		setNew(&w.TimeoutSeconds, 10)
		webhook(&w.ClientConfig, w.Rules)
	}
}

// MutatingWebhookConfiguration sets the same defaults as ValidatingWebhookConfiguration, and a
// reinvocationPolicy of Never.
func MutatingWebhookConfiguration(c *admissionregistrationv1.MutatingWebhookConfiguration) {
	for i := range c.Webhooks {
		w := &c.Webhooks[i]
		setNew(&w.FailurePolicy, admissionregistrationv1.Fail)
		setNew(&w.MatchPolicy, admissionregistrationv1.Equivalent)
		setNew(&w.NamespaceSelector, metav1.LabelSelector{})
		setNew(&w.ObjectSelector, metav1.LabelSelector{})
		setNew(&w.TimeoutSeconds, 10)
		setNew(&w.ReinvocationPolicy, admissionregistrationv1.NeverReinvocationPolicy)
		webhook(&w.ClientConfig, w.Rules)
	}
}

func webhook(c *admissionregistrationv1.WebhookClientConfig, rules []admissionregistrationv1.RuleWithOperations) {
	if c.Service != nil {
		setNew(&c.Service.Port, 443)
	}
	for i := range rules {
		setNew(&rules[i].Scope, admissionregistrationv1.AllScopes)
	}
}
