package mcs

import (
	"errors"
	"flag"
	"path/filepath"
	"testing"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"
	"sigs.k8s.io/mcs-api/conformance"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/suitetest"
)

// localImages replaces the images of the suite's pods, whose names are in its code.
const localImages = `
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: local-images}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE]}]
  matchConditions: [{name: suite, expression: 'request.namespace.startsWith("mcs-conformance-")'}]
  mutations:
  - patchType: ApplyConfiguration
    applyConfiguration:
      expression: 'Object{spec: Object.spec{containers: object.spec.containers.map(c, Object.spec.containers{name: c.name, image: "` + image + `"})}}'
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: local-images}
spec: {policyName: local-images}
---
apiVersion: v1
kind: Namespace
metadata: {name: mcs-conformance-images}
`

func TestConformance(t *testing.T) {
	east, west := federate(t)
	both := api.NewConfig()
	for name, c := range map[string]cluster{"east": east, "west": west} {
		c.apply(localImages)
		c.shows(image, "-n", "mcs-conformance-images", "run", "trial", "--image=xebec.test/none", "--dry-run=server", "-o", "yaml")
		own, err := clientcmd.LoadFromFile(c.Kubeconfig)
		if err != nil {
			t.Fatal(err)
		}
		current := own.Contexts[own.CurrentContext]
		both.Clusters[name], both.AuthInfos[name] = own.Clusters[current.Cluster], own.AuthInfos[current.AuthInfo]
		both.Contexts[name] = &api.Context{Cluster: name, AuthInfo: name}
	}
	kubeconfig, report := filepath.Join(t.TempDir(), "kubeconfig"), filepath.Join(t.TempDir(), "report.json")
	if err := errors.Join(clientcmd.WriteToFile(*both, kubeconfig),
		flag.Set("kubeconfig", kubeconfig), flag.Set("contexts", "west,east"),
		flag.Set("organization", "xebec-io"), flag.Set("project", "xebec"), flag.Set("version", release.Version),
		flag.Set("url", "https://github.com/xebec-io/xebec"), flag.Set("ginkgo.json-report", report),
	); err != nil {
		t.Fatal(err)
	}
	conformance.TestConformance(t)
	suitetest.ReportGinkgo(t, report)
}
