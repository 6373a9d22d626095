package volumes

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/charttest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

const shopFront = `
{apiVersion: example.com/v1, kind: Widget, metadata: {name: w}, spec: {size: {{ .Values.size }} }}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web},
 spec: {rules: [{host: shop.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}}]}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}},
 template: {metadata: {labels: {app: web}}, spec: {terminationGracePeriodSeconds: 1, containers: [{name: web, image: "IMAGE", args: [hello]}]}}}}
`

// A namespace with a Helm release, a custom resource, an Ingress and PostgreSQL is deleted and undone.
func (c cluster) testUndo() {
	db := &database{cluster: c, namespace: "shop", name: "db", bin: c.ImportPostgres(), port: 5432, mebibytes: 256}
	c.Kubectl("annotate", "storageclass/local-fixed", "--overwrite", "xebec.io/keep-deleted-volumes=24h")
	c.apply(charttest.CRD("Widget"))
	c.Kubectl("wait", "crd/widgets.example.com", "--for=condition=Established")
	chart := charttest.Chart{Name: "shop", Version: "1.0.0", Files: map[string]string{
		"templates/db.yaml": db.manifest("null"), "templates/front.yaml": strings.Replace(shopFront, "IMAGE", release.Image(), 1),
	}}
	install := func(size int) {
		c.apply(fmt.Sprintf("{apiVersion: helm.cattle.io/v1, kind: HelmChart, metadata: {name: shop, namespace: kube-system}, "+
			"spec: {targetNamespace: shop, chartContent: %q, set: {size: %d}}}", base64.StdEncoding.EncodeToString(chart.Archive()), size))
		c.Eventually("the release is deployed", func() error {
			if got := c.Kubectl("get", "secrets", "-n=shop", "-l=status=deployed", "-o=name"); !strings.Contains(got, fmt.Sprint("shop.v", size)) {
				return fmt.Errorf("its record is %q: %s", got, c.Kubectl("get", "helmcharts", "-A", "-o=jsonpath={..status}"))
			}
			return nil
		})
	}
	c.Kubectl("create", "namespace", "shop")
	install(1)
	db.awaitReady()
	db.createLedger()
	identities := func() string {
		return c.Kubectl("get", "services,pvc,widgets", "-n=shop", "-o=jsonpath={..clusterIP} {..volumeName} {..size}")
	}
	before := identities()
	c.Kubectl("delete", "namespace", "shop", "--timeout", uptest.Limit.String())

	start := time.Now()
	c.Log(c.Run("undo", "--kubeconfig", c.Kubeconfig, "namespace/shop", "--yes"))
	db.awaitReady()
	if rows := db.mustQuery("SELECT count(*) FROM accounts"); rows != "10000" || identities() != before {
		c.Errorf("%s rows; the address, volume and size were %s and are %s", rows, before, identities())
	}
	c.Eventually("the Ingress serves", func() error { return get(db.address, "shop.test") })
	c.Logf("rows and Ingress are served %v after the command", time.Since(start).Round(100*time.Millisecond))
	install(2)
	c.Log(c.Run("history", "--kubeconfig", c.Kubeconfig, "-n", "shop", "--earlier-namespaces"))
}

func get(address, host string) error {
	request, err := http.NewRequest(http.MethodGet, "http://"+address, nil)
	if err != nil {
		return err
	}
	request.Host = host
	response, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		return fmt.Errorf("the status is %s", response.Status)
	}
	return nil
}
