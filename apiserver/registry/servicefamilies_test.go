package registry

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/dualstack"
)

func TestServiceFamilies(t *testing.T) {
	const (
		only4, only6 = "10.96.0.0/16", "fd00::/112"
		dual, dual6  = only4 + "," + only6, only6 + "," + only4
		ip4, ip6     = `10\.96\.[\d.]+`, `fd00::\w+`
		prefer       = "ipFamilyPolicy: PreferDualStack"
	)
	// A step creates or replaces the Service, on a master with these ranges.
	type step struct{ ranges, spec, want string }
	for name, steps := range map[string][]step{
		"default":           {{dual, "", "^SingleStack IPv4 " + ip4 + "$"}},
		"IPv6 is primary":   {{dual6, prefer, "IPv6 IPv4 " + ip6 + " " + ip4 + "$"}},
		"IPv6 only":         {{only6, prefer, "^PreferDualStack IPv6 " + ip6 + "$"}},
		"secondary only":    {{dual, "ipFamilies: [IPv6]", "^SingleStack IPv6 " + ip6 + "$"}},
		"order by address":  {{dual, prefer + ", clusterIP: 'fd00::7'", "IPv6 IPv4 fd00::7 " + ip4 + "$"}},
		"headless":          {{dual, prefer + ", clusterIP: None", "IPv4 IPv6 None$"}},
		"outside the range": {{dual, "clusterIP: 'fd01::7'", "does not match the current range"}},
		"missing family":    {{only6, "ipFamilies: [IPv4]", "not configured on this cluster"}},
		"required":          {{only4, "ipFamilyPolicy: RequireDualStack", "not configured for dual-stack"}},
		"single with two":   {{dual, "ipFamilies: [IPv4, IPv6]", "when multiple IP families"}},
		"gain and lose": {
			{dual, "clusterIP: 10.96.0.7", "IPv4 10.96.0.7$"},
			{dual, prefer, "IPv4 IPv6 10.96.0.7 " + ip6 + "$"},
			{dual, "", "IPv4 IPv6 10.96.0.7 " + ip6 + "$"},
			{dual, "clusterIP: 10.96.0.7, clusterIPs: [10.96.0.7]", "must be set to 'SingleStack'"},
			{dual, "ipFamilies: [IPv4]", "must be set to 'SingleStack'"},
			{dual, prefer + ", ipFamilies: [IPv6, IPv4]", "may not change once set"},
			{dual, "ipFamilyPolicy: SingleStack", "^SingleStack IPv4 10.96.0.7$"},
		},
		"the cluster gains a family": {
			{only4, prefer, "IPv4 " + ip4 + "$"},
			{dual, prefer + ", ipFamilies: [IPv4]", "Stack IPv4 " + ip4 + "$"},
			{dual, "ipFamilyPolicy: RequireDualStack", "IPv4 IPv6 " + ip4 + " " + ip6 + "$"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, verb := cluster{objects: map[string]Object{}, claims: map[string]bool{}}, "create"
			for _, s := range steps {
				ranges, _ := dualstack.ParseRanges(s.ranges)
				c.rows = All(Options{ServiceRange: ranges[0], SecondaryServiceRange: ranges[1]})
				svc := &corev1.Service{}
				if err := yaml.UnmarshalStrict([]byte("{metadata: {name: s, namespace: default}, spec: {selector: {a: b}, ports: [{port: 80}], "+s.spec+"}}"), svc); err != nil {
					t.Fatal(err)
				}
				errs, _ := c.write(verb, c.row("services"), svc)
				got := fmt.Sprint(errs)
				if len(errs) == 0 {
					got = strings.NewReplacer("[", "", "]", "").Replace(fmt.Sprintf("%s %s %s", *svc.Spec.IPFamilyPolicy, svc.Spec.IPFamilies, svc.Spec.ClusterIPs))
				}
				if !regexp.MustCompile(s.want).MatchString(got) {
					t.Fatalf("%s {%s}: got %s, want %s", verb, s.spec, got, s.want)
				}
				verb = "update"
			}
		})
	}
}
