//go:build conformance

package conformance

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// A release goes through its whole lifecycle, with server-side apply as in helm 4 and with patches
// as in helm 3.
func TestHelm(t *testing.T) {
	c := start(t, ours)
	for _, serverSide := range []string{"true", "false"} {
		namespace, how := "apply-"+serverSide, "--server-side="+serverSide
		helm := func(args ...string) {
			t.Helper()
			out, err := c.command(peer("helm"), append(args, "--namespace="+namespace, "--wait")...).CombinedOutput()
			if err != nil {
				t.Fatalf("helm %s: %v\n%s", strings.Join(args, " "), err, out)
			}
		}
		first := []string{"ConfigMap hook", "Deployment 1", "Greeting hello 3", "Pod example.com/shop:1 Running", "Service"}

		helm("install", "shop", "testdata/chart", "--create-namespace", how)
		c.awaitRelease(namespace, append(first, "Secret 1 deployed")...)

		helm("upgrade", "shop", "testdata/chart", "--set=tag=2,replicas=2,greeting=ahoy,service=false", how)
		c.awaitRelease(namespace, "ConfigMap hook", "Deployment 2", "Greeting ahoy 3",
			"Pod example.com/shop:2 Running", "Pod example.com/shop:2 Running", "Secret 1 superseded", "Secret 2 deployed")

		helm("rollback", "shop", "1", how)
		c.awaitRelease(namespace, append(first, "Secret 1 superseded", "Secret 2 superseded", "Secret 3 deployed")...)

		helm("uninstall", "shop")
		c.awaitRelease(namespace, "ConfigMap hook") // helm leaves what hooks made
	}
}

// awaitRelease waits until the objects of the release, and the secrets in which helm keeps its
// history, are just these.
func (c *cluster) awaitRelease(namespace string, want ...string) {
	c.t.Helper()
	const columns = `{range .items[*]}{.kind} {.data.from} {.status.readyReplicas} {.spec.text} {.spec.times} {.spec.containers[*].image} ` +
		`{.status.phase} {.metadata.labels.version} {.metadata.labels.status}{"\n"}{end}`
	c.await(fmt.Sprintf("%q", want), func(context.Context) error {
		out, err := c.command(c.program, "kubectl", "get", "configmaps,deployments,greetings,pods,secrets,services",
			"--namespace="+namespace, "--selector=name=shop", "--output=jsonpath="+columns).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		var got []string
		for line := range strings.Lines(string(out)) {
			got = append(got, strings.Join(strings.Fields(line), " "))
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("there are %q", got)
		}
		return nil
	})
}
