package diagnose

import (
	"fmt"
	"regexp"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// rejectionRule recognizes a message of the API server's admission. The first group of its pattern
// is a name, which replaces NAME in the other fields.
type rejectionRule struct {
	pattern     *regexp.Regexp
	code, cause string
	object      Object // without a namespace; zero for the workload
	next        []string
}

// rejectionRules begin with those whose messages go on with somebody's own text.
var rejectionRules = []rejectionRule{
	{regexp.MustCompile(`admission webhook "([^"]+)" denied`), "WebhookDenied", "Admission webhook NAME denies the request.",
		Object{}, []string{"get", "validatingwebhookconfigurations,mutatingwebhookconfigurations"}},
	{regexp.MustCompile(`(?:ValidatingAdmissionPolicy|policy) ['"]([^'"]+)['"].* denied request`), "AdmissionPolicyDenied", "Admission policy NAME denies the request.",
		Object{}, []string{"get", "validatingadmissionpolicies,mutatingadmissionpolicies"}},
	{regexp.MustCompile(`failed calling webhook "([^"]+)"`), webhookUnavailable, "Admission webhook NAME cannot be called, and its failure policy rejects the request.",
		Object{}, []string{"get", "validatingwebhookconfigurations,mutatingwebhookconfigurations"}},
	{regexp.MustCompile(`exceeded quota: ([^,]+),`), "QuotaExceeded", "ResourceQuota NAME has no room left.",
		Object{Kind: "ResourceQuota"}, []string{"describe", "resourcequota/NAME"}},
	{regexp.MustCompile(`failed quota: ([^:]+): must specify`), "QuotaNeedsRequests", "ResourceQuota NAME requires requests or limits that the pod does not set.",
		Object{}, nil},
	{regexp.MustCompile(`violates PodSecurity "([^"]+)"`), "PodSecurityViolation", "The pod violates the Pod Security level NAME of its namespace.",
		Object{}, nil},
	{regexp.MustCompile(`(?:usage|ratio) per (Container|Pod|PersistentVolumeClaim) is`), "LimitRangeViolation", "A LimitRange of the namespace does not allow the resources of this NAME.",
		Object{}, []string{"describe", "limitranges"}},
	{regexp.MustCompile(`serviceaccount "([^"]+)" not found`), serviceAccountMissing, "ServiceAccount NAME does not exist.",
		Object{Kind: "ServiceAccount"}, []string{"create", "serviceaccount", "--", "NAME"}},
	{regexp.MustCompile(`no PriorityClass with name (\S+) was found`), "PriorityClassMissing", "PriorityClass NAME does not exist.",
		Object{}, []string{"get", "priorityclasses"}},
	{regexp.MustCompile(`RuntimeClass "([^"]+)" not found`), "RuntimeClassMissing", "RuntimeClass NAME does not exist.",
		Object{}, []string{"get", "runtimeclasses"}},
}

const (
	webhookUnavailable    = "WebhookUnavailable"
	serviceAccountMissing = "ServiceAccountMissing"
)

// rejection explains why the API server rejects what a controller creates.
func (q *inquiry) rejection(owner object, message string, since metav1.Time) []*cause {
	// A new namespace has no service account for a moment, and a rollout can wait for quota that
	// terminating pods still use.
	waitsForQuota := strings.Contains(message, "exceeded quota") && (q.rolloutMoves(owner) || !q.lasted(since, slow) && q.hasTerminatingPods(owner.GetNamespace()))
	if waitsForQuota || !q.lasted(since, brief) {
		return q.underWay("%s is retrying: %s", identify(owner), sentence(message))
	}
	f := Finding{
		Code: "CreationRejected", Object: q.workloadOf(owner), Cause: "The API server rejects a request of the controller.",
		Evidence: []string{about(owner, message)}, Next: edit(q.workloadOf(owner)),
	}
	for _, rule := range rejectionRules {
		match := rule.pattern.FindStringSubmatch(message)
		if match == nil {
			continue
		}
		name := match[1]
		f.Code, f.Cause = rule.code, strings.Replace(rule.cause, "NAME", name, 1)
		if rule.object != (Object{}) {
			f.Object = Object{Kind: rule.object.Kind, Namespace: owner.GetNamespace(), Name: name}
		}
		if rule.next != nil {
			var words []string
			for _, word := range rule.next {
				words = append(words, strings.Replace(word, "NAME", name, 1))
			}
			f.Next = kubectlIn(owner.GetNamespace(), words...)
		}
		switch rule.code {
		case serviceAccountMissing: // the controller may not have retried since it was created
			if _, found := get[*corev1.ServiceAccount](q, owner.GetNamespace(), name); found == present {
				return q.underWay("%s will retry, now that ServiceAccount %s exists.", identify(owner), name)
			}
		case webhookUnavailable:
			q.describeWebhook(name, message, &f)
		}
		break
	}
	causes := q.certain(f)
	causes[0].since = since.Time
	return causes
}

func (q *inquiry) hasTerminatingPods(namespace string) bool {
	for _, pod := range q.list(resourceOf[*corev1.Pod](), namespace).items {
		if pod.GetDeletionTimestamp() != nil {
			return true
		}
	}
	return false
}

// describeWebhook makes a finding point to the webhook's configuration, and adds the state of its
// Service. Names are unique only within a configuration, so the address in the message has to match
// too.
func (q *inquiry) describeWebhook(name, message string, f *Finding) {
	var configurations []Object
	var service *admissionv1.ServiceReference
	consider := func(configuration object, hook string, client admissionv1.WebhookClientConfig) {
		address := ptr.Deref(client.URL, "")
		if ref := client.Service; ref != nil {
			address = "https://" + ref.Name + "." + ref.Namespace + ".svc"
		}
		if hook == name && strings.Contains(message, address) {
			configurations, service = append(configurations, identify(configuration)), client.Service
		}
	}
	validating, _ := list[*admissionv1.ValidatingWebhookConfiguration](q, "")
	for _, c := range validating {
		for _, hook := range c.Webhooks {
			consider(c, hook.Name, hook.ClientConfig)
		}
	}
	mutating, _ := list[*admissionv1.MutatingWebhookConfiguration](q, "")
	for _, c := range mutating {
		for _, hook := range c.Webhooks {
			consider(c, hook.Name, hook.ClientConfig)
		}
	}
	if len(configurations) == 1 {
		f.Object, f.Next = configurations[0], kubectl("describe", configurations[0])
	}
	if service != nil {
		f.Evidence = append(f.Evidence, q.serviceState(service.Namespace, service.Name)...)
	}
}

// serviceState returns what is wrong with the Service of an extension, as evidence.
func (q *inquiry) serviceState(namespace, name string) (lines []string) {
	switch service, found := get[*corev1.Service](q, namespace, name); found {
	case missing:
		return []string{fmt.Sprintf("its Service %s/%s does not exist", namespace, name)}
	case present:
		for _, c := range q.explain(service) {
			lines = append(lines, fmt.Sprintf("its Service %s/%s: %s", namespace, name, c.Cause))
		}
	}
	return lines
}
