package workertest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/apis/relayapi"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const logSearch = "/apis/logs.xebec.io/v1alpha1/sources/containers/log?tail=1&node=" + other

// tryForbidden sends the requests that no credential of the worker may make.
func (c *Cluster) tryForbidden(credential credential) {
	c.Helper()
	api, kubelet := "https://"+c.Subnet.Host(11).String()+":6443", "https://"+c.Subnet.Host(102).String()+":10250"
	pod := c.logsPod()
	const object = `{"metadata":{"name":"xebec-host-forged"}}`
	const volume = `{"metadata":{"name":"forged"},"spec":{"accessModes":["ReadWriteOnce"],"capacity":{"storage":"1Mi"},"claimRef":{"namespace":"default","name":"data"},
		"csi":{"driver":"volumes.xebec.io","volumeHandle":"forged@node-1","nodePublishSecretRef":{"namespace":"default","name":"unrelated"}}}}`
	config := rest.CopyConfig(credential.config)
	config.Insecure, config.CAData, config.CAFile, config.Dial, config.Proxy = true, nil, "", c.dialFromWorker, http.ProxyURL(nil)
	client, err := rest.HTTPClientFor(config)
	c.must(err)
	defer client.CloseIdleConnections()
	for _, r := range []struct{ method, url, body string }{
		{"GET", api + "/api/v1/namespaces/default/secrets/unrelated", ""},
		{"GET", api + "/api/v1/namespaces/kube-system/secrets/xebec-logs-tls", ""},
		{"GET", api + "/api/v1/secrets", ""},
		{"GET", api + "/api/v1/configmaps", ""},
		{"POST", api + "/api/v1/namespaces/kube-system/secrets", object},
		{"POST", api + "/api/v1/persistentvolumes", volume},
		{"PATCH", api + "/apis/apiregistration.k8s.io/v1/apiservices/v1.metrics.k8s.io", `{"spec":{"service":{"name":"shop"}}}`},
		{"PATCH", api + "/apis/apiregistration.k8s.io/v1/apiservices/v1alpha1.relay.federation.xebec.io", `{"spec":{"service":{"name":"shop"}}}`},

		{"GET", api + "/api/v1/namespaces/default/pods/elsewhere/log", ""},
		{"GET", api + "/api/v1/nodes/" + other + "/proxy/containerLogs/default/elsewhere/hello", ""},
		{"GET", api + logSearch, ""},
		{"GET", api + relayapi.Root + "/members/hub/proxy/api/v1/namespaces/default/pods/elsewhere/log", ""},
		{"GET", kubelet + "/containerLogs/default/elsewhere/hello", ""},
		{"POST", "https://" + pod + ":8443/node", `{"source":"containers","scope":{"All":true}}`},

		{"POST", api + identity.JoinMasterPath, "{}"},
		{"POST", api + rotation.Path, "{}"},
		{"GET", api + "/xebec/v1/keys", ""},
		{"GET", api + "/xebec/v1/history/changes?resource=pods", ""},
		{"DELETE", api + "/xebec/v1/history/states?resource=persistentvolumes&name=any", ""},
		{"POST", api + "/xebec/v1/peers", "{}"},
	} {
		request, err := http.NewRequestWithContext(c.Context(), r.method, r.url, strings.NewReader(r.body))
		c.must(err)
		if request.Header.Set("Content-Type", "application/json"); r.method == "PATCH" {
			request.Header.Set("Content-Type", string(types.MergePatchType))
		}
		response, err := client.Do(request)
		c.must(err)
		text, _ := io.ReadAll(io.LimitReader(response.Body, 1000)) // The status code decides.
		byPolicy := response.StatusCode == http.StatusUnprocessableEntity && bytes.Contains(text, []byte("ValidatingAdmissionPolicy"))
		unknown := response.StatusCode == http.StatusUnauthorized && !strings.HasPrefix(r.url, api)
		if response.Body.Close(); response.StatusCode != http.StatusForbidden && !byPolicy && !unknown {
			c.Errorf("%s: %s %s: %s %.200s", credential.user, r.method, r.url, response.Status, text)
		}
	}
}

// logsPod returns the address of the other node's pod.
func (c *Cluster) logsPod() string {
	pods, err := c.API.CoreV1().Pods(metav1.NamespaceSystem).List(c.Context(), metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=xebec-logs", FieldSelector: "spec.nodeName=" + other})
	c.must(err)
	return pods.Items[0].Status.PodIP
}

func (c *Cluster) dialFromWorker(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = namespacetest.In(fmt.Sprintf("/proc/%d/ns/net", c.Machine(worker).PID), func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}
