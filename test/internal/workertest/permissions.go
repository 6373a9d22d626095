package workertest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
)

var verbs = []string{"get", "list", "watch", "create", "update", "patch", "delete", "deletecollection"}

// permission is a verb on a resource or path. Only one for the whole cluster has no namespace.
type permission struct{ verb, target, namespace string }

// table lists what each credential permits beyond what every pod may.
func (c *Cluster) table(credentials []credential) string {
	const anyPod = "system:serviceaccount:default:default"
	of := map[string]sets.Set[permission]{}
	for _, credential := range credentials {
		of[credential.user] = c.permissions(credential)
	}
	table := "| user | its credential is | permits |\n| --- | --- | --- |\n| any service account | with its pods | " + describe(of[anyPod]) + " |\n"
	for _, credential := range credentials {
		if name := strings.NewReplacer("system:serviceaccount:", "", worker, "NAME").Replace(credential.user); credential.user != anyPod {
			table += fmt.Sprintf("| `%s` | %s | %s |\n", name, credential.place, describe(of[credential.user].Difference(of[anyPod])))
		}
	}
	return table
}

func (c *Cluster) permissions(credential credential) sets.Set[permission] {
	all, builtIn := sets.New[permission](), false
	namespaces, err := c.API.CoreV1().Namespaces().List(c.Context(), metav1.ListOptions{})
	c.must(err)
	for _, namespace := range append([]corev1.Namespace{{}}, namespaces.Items...) {
		review := &authorizationv1.SelfSubjectRulesReview{Spec: authorizationv1.SelfSubjectRulesReviewSpec{Namespace: cmp.Or(namespace.Name, "absent")}}
		review, err := credential.api.AuthorizationV1().SelfSubjectRulesReviews().Create(c.Context(), review, metav1.CreateOptions{})
		c.must(err)
		builtIn = review.Status.Incomplete
		add := func(verbs []string, target string) {
			for _, verb := range verbs {
				if !all.Has(permission{verb, target, ""}) {
					all.Insert(permission{verb, target, namespace.Name})
				}
			}
		}
		for _, rule := range review.Status.NonResourceRules {
			for _, path := range rule.NonResourceURLs {
				add(rule.Verbs, path)
			}
		}
		for _, rule := range review.Status.ResourceRules {
			for _, group := range rule.APIGroups {
				for _, resource := range rule.Resources {
					add(rule.Verbs, target(group, resource, rule.ResourceNames...))
				}
			}
		}
	}
	if builtIn {
		c.probe(credential, all)
	}
	return all
}

// probe adds the permissions that no role shows: those for a whole resource, and for single Secrets.
func (c *Cluster) probe(credential credential, all sets.Set[permission]) {
	allowed := func(a authorizationv1.ResourceAttributes) bool {
		review := &authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{ResourceAttributes: &a}}
		review, err := credential.api.AuthorizationV1().SelfSubjectAccessReviews().Create(c.Context(), review, metav1.CreateOptions{})
		c.must(err)
		return review.Status.Allowed
	}
	var lists []*metav1.APIResourceList
	c.Eventually("discover the resources", func() (err error) {
		_, lists, err = c.API.ServerGroupsAndResources()
		return err
	})
	for _, list := range lists {
		version, err := schema.ParseGroupVersion(list.GroupVersion)
		c.must(err)
		for _, r := range list.APIResources {
			resource, subresource, _ := strings.Cut(r.Name, "/")
			for _, verb := range r.Verbs {
				if allowed(authorizationv1.ResourceAttributes{Verb: verb, Group: version.Group, Resource: resource, Subresource: subresource}) {
					all.Insert(permission{verb, target(version.Group, r.Name), ""})
				}
			}
		}
	}
	secrets := c.secrets()
	for _, optional := range []string{"xebec-dashboard", "xebec-logs-receivers", "xebec-registries"} {
		secrets = append(secrets, corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: optional}})
	}
	for _, s := range secrets {
		if s.Namespace != metav1.NamespaceDefault && allowed(authorizationv1.ResourceAttributes{Verb: "get", Resource: "secrets", Namespace: s.Namespace, Name: s.Name}) {
			all.Insert(permission{"get", target("", "secrets", s.Name), s.Namespace})
		}
	}
}

// target leaves out Kubernetes' own groups.
func target(group, resource string, names ...string) string {
	if strings.Contains(group+resource, "*") || strings.Contains(group, ".") && !strings.HasSuffix(group, "k8s.io") {
		resource += " of " + group
	}
	if len(names) > 0 {
		resource += " (" + strings.Join(names, ", ") + ")"
	}
	return resource
}

// describe groups the targets that have the same verbs.
func describe(all sets.Set[permission]) string {
	verbsOf, targetsOf := map[string][]string{}, map[string][]string{}
	for p := range all {
		if p.namespace != "" {
			p.target += " in " + p.namespace
		}
		verbsOf[p.target] = append(verbsOf[p.target], p.verb)
	}
	for _, target := range slices.Sorted(maps.Keys(verbsOf)) {
		slices.SortFunc(verbsOf[target], func(a, b string) int {
			return cmp.Or(cmp.Compare(slices.Index(verbs, a), slices.Index(verbs, b)), cmp.Compare(a, b))
		})
		list := strings.Join(verbsOf[target], ", ")
		targetsOf[list] = append(targetsOf[list], strings.ReplaceAll(target, "*", `\*`))
	}
	var lines []string
	for _, list := range slices.Sorted(maps.Keys(targetsOf)) {
		lines = append(lines, "**"+list+"** "+strings.Join(targetsOf[list], ", "))
	}
	return strings.Join(lines, "<br>")
}
