// Package workertest checks what the credentials on one worker of a test's own cluster permit. The
// tables that it compares them with are those of docs/security.md.
package workertest

import (
	"crypto/tls"
	"crypto/x509"
	_ "embed"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/testing/manualtest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

//go:embed workloads.yaml
var workloads string

const (
	worker, other = "node-1", "node-2"
	page          = "docs/security.md"
)

// Cluster has two nodes, and all add-ons in use.
type Cluster struct {
	*uptest.Cluster
	admin *rest.Config
	shop  *x509.CertPool // verifies the Ingress
}

// Use starts a federation, the dashboard, and an application with a volume and an Ingress. xebec is the
// program that the cluster runs.
func Use(up *uptest.Cluster, xebec string) *Cluster {
	up.Helper()
	admin, err := clientcmd.BuildConfigFromFlags("", up.Kubeconfig)
	c := &Cluster{Cluster: up, admin: admin}
	c.must(err)
	admin.QPS, admin.Timeout = -1, uptest.Limit
	ca, err := pki.NewAuthority("shop", time.Now())
	c.must(err)
	pair, err := ca.Issue(pki.Subject{DNSNames: []string{"shop.test"}}, time.Now())
	c.must(err)
	c.shop = ca.Pool()
	dir := c.TempDir()
	image := c.Kubectl("-n", "kube-system", "get", "deployment/coredns", "-o", "jsonpath={.spec.template.spec.containers[0].image}")
	c.must(errors.Join(pair.Write(dir, "tls"), os.WriteFile(dir+"/all.yaml", []byte(strings.ReplaceAll(workloads, "XEBEC_IMAGE", image)), 0o600)))
	c.Kubectl("create", "secret", "tls", "shop-tls", "--cert", dir+"/tls.crt", "--key", dir+"/tls.key")
	c.Kubectl("apply", "-f", dir+"/all.yaml")
	c.Kubectl("-n", "kube-system", "scale", "deployment/xebec-dashboard", "--replicas=1")
	if out, err := exec.Command(xebec, "federation", "init", "--kubeconfig", c.Kubeconfig).CombinedOutput(); err != nil {
		c.Fatalf("federation init: %v\n%s", err, out)
	}
	for _, host := range []byte{101, 102} {
		c.Eventually("the Ingress answers", func() error { return c.AskIngress(c.Subnet.Host(host).String()) })
	}
	return c
}

func (c *Cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// AskIngress sends a request to the application through a node's proxy, and verifies its certificate.
func (c *Cluster) AskIngress(node string) error {
	request, err := http.NewRequest(http.MethodGet, "https://"+node, nil)
	if err != nil {
		return err
	}
	request.Host = "shop.test"
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{ServerName: request.Host, RootCAs: c.shop}}
	response, err := (&http.Client{Timeout: 10 * time.Second, Transport: transport}).Do(request)
	if err != nil {
		return err
	}
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

// Check moves a pod of every workload to the worker, and compares and tries its credentials. It then
// removes the worker from the cluster, and tries them again.
func (c *Cluster) Check() {
	c.Helper()
	c.gatherPods()
	c.AwaitAddons()
	credentials := c.collect()
	manualtest.Generated(c.TB, page, "worker", c.table(credentials))
	manualtest.Generated(c.TB, page, "master", c.masterTable())
	for _, credential := range credentials {
		c.tryForbidden(credential)
	}

	before := c.authorities()
	c.Kubectl("uncordon", other)
	c.Run("remove", worker, "--kubeconfig", c.Kubeconfig, "--yes", "--compromised")
	for _, credential := range credentials {
		c.Eventually(credential.user+" is revoked", func() error {
			if _, err := userOf(c.Context(), credential.api); !apierrors.IsUnauthorized(err) {
				return fmt.Errorf("got %v", err)
			}
			return nil
		})
	}
	for name, key := range c.authorities() {
		if key == before[name] {
			c.Errorf("the removed node still knows the key in %s", name)
		}
	}
	// The garbage collector would do this a minute later.
	c.Kubectl("delete", "pods", "--all-namespaces", "--field-selector=spec.nodeName="+worker, "--force", "--wait=false")
	c.AwaitAddons()
}

func (c *Cluster) gatherPods() {
	c.Kubectl("cordon", other)
	c.Eventually("every workload runs on the worker", func() error {
		pods, err := c.API.CoreV1().Pods("").List(c.Context(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, pod := range pods.Items {
			sibling := slices.IndexFunc(pods.Items, func(p corev1.Pod) bool { return p.GenerateName == pod.GenerateName && p.Spec.NodeName == worker })
			if sibling < 0 && pod.Spec.NodeName == other {
				_ = c.API.CoreV1().Pods(pod.Namespace).Delete(c.Context(), pod.Name, metav1.DeleteOptions{}) // The next round tries again.
			}
			if sibling < 0 || pod.DeletionTimestamp != nil || pod.Status.Phase != corev1.PodRunning {
				err = errors.Join(err, fmt.Errorf("%s is %s on %q", pod.Name, pod.Status.Phase, pod.Spec.NodeName))
			}
		}
		return err
	})
}

// AwaitAddons shows that their permissions are enough.
func (c *Cluster) AwaitAddons() {
	c.Helper()
	for path, want := range map[string]string{
		logSearch:                       `"line"`,
		"/apis/metrics.k8s.io/v1/nodes": other,
		"/apis/metrics.xebec.io/v1alpha1/prometheus/api/v1/query?query=" + url.QueryEscape(`up{job="kubelet"} == 1`): other,
		"/apis/relay.federation.xebec.io/v1alpha1/members/hub/proxy/api/v1/nodes":                                    other,
	} {
		c.Eventually("get "+path, func() error {
			text, err := c.API.RESTClient().Get().RequestURI(path).DoRaw(c.Context())
			if err != nil || !strings.Contains(string(text), want) {
				return fmt.Errorf("got %.500s, %v", text, err)
			}
			return nil
		})
	}
	c.Eventually("the Ingress answers", func() error {
		if err := c.AskIngress(c.Subnet.Host(102).String()); err != nil && !strings.HasPrefix(err.Error(), "503") { // Its pod goes with the worker.
			return err
		}
		return nil
	})
}

// authorities returns the keys of the add-ons' CAs.
func (c *Cluster) authorities() map[string]string {
	keys := map[string]string{}
	for _, s := range c.secrets() {
		if strings.HasPrefix(s.Name, "xebec-") && strings.HasSuffix(s.Name, "-tls") {
			keys[s.Name] = string(s.Data[corev1.TLSPrivateKeyKey])
		}
	}
	return keys
}

func (c *Cluster) secrets() []corev1.Secret {
	list, err := c.API.CoreV1().Secrets("").List(c.Context(), metav1.ListOptions{})
	c.must(err)
	return list.Items
}
