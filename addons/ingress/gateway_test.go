package ingress_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func (c *cluster) gateway(namespace, name, listeners string) *unstructured.Unstructured {
	return c.apply(`{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {namespace: %s, name: %s}, spec: {gatewayClassName: xebec, listeners: [%s]}}`,
		namespace, name, listeners)
}

func (c *cluster) route(kind, namespace, name, gateway, spec string) *unstructured.Unstructured {
	return c.apply(`{apiVersion: gateway.networking.k8s.io/v1, kind: %s, metadata: {namespace: %s, name: %s}, spec: {parentRefs: [{name: %s}], %s}}`,
		kind, namespace, name, gateway, spec)
}

// socket returns where the first replica serves a Gateway that has its own address.
func (c *cluster) socket(gateway string) (address string) {
	waittest.Until(c, "a Service for "+gateway, func() error {
		list, err := c.api.CoreV1().Services("kube-system").List(c.Context(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		for _, s := range list.Items {
			if s.Annotations["xebec.io/gateway"] == gateway {
				address = fmt.Sprint("127.0.0.1:", s.Spec.Ports[0].TargetPort.IntVal)
				return nil
			}
		}
		return errors.New("there is none")
	})
	return address
}

const (
	httpListener = "{name: http, port: 80, protocol: HTTP}"
	toWeb        = "rules: [{backendRefs: [{name: web, port: 80}]}]"
)

// What the conformance suite does not cover, and a short run of what it does.
func TestGateway(t *testing.T) {
	c := newCluster(t)
	if c == nil {
		return
	}
	c.replica("127.0.0.1", nil)
	c.await(status("127.0.0.1", "/readyz"), "200")
	c.installGatewayAPI() // after the proxy's start
	for i, namespace := range []string{"a", "b"} {
		c.namespace(namespace)
		c.backend(fmt.Sprint("192.0.2.1", i))
		c.service(namespace, "web", fmt.Sprint("192.0.2.1", i))
	}
	c.run("shared address", testSharedAddress)
	c.run("filters", testFilters)
	c.run("streams", testStreams)
	c.run("own addresses", testOwnAddresses)
}

func testSharedAddress(c *cluster) {
	a, b := c.gateway("a", "main", httpListener), c.gateway("b", "main", httpListener)
	c.route("HTTPRoute", "a", "web", "main", "hostnames: [a.test], "+toWeb)
	c.route("HTTPRoute", "b", "web", "main", "hostnames: [b.test], "+toWeb)
	c.ingress("b", "web", "ingress.test", "/", "web", "", "")
	c.await(get("http://a.test/"), "200 192.0.2.10")
	c.await(get("http://b.test/"), "200 192.0.2.11")
	c.await(get("http://ingress.test/"), "200 192.0.2.11")
	c.awaitStatus(a, "AddressNotAssigned")
	c.assignAddress("xebec-ingress", "192.0.2.200")
	c.awaitStatus(a, `"reason":"Programmed"`)
	c.awaitStatus(b, "192.0.2.200")
	c.awaitStatus(c.route("HTTPRoute", "b", "thief", "main", "hostnames: [a.test], "+toWeb), `"reason":"HostnameConflict","status":"False","type":"Accepted"`)
	c.awaitStatus(c.gateway("b", "raw", "{name: tcp, port: 80, protocol: TCP}"), "ProtocolConflict")
	c.expect(get("http://a.test/"), "200 192.0.2.10")
}

func testFilters(c *cluster) {
	mirrored := make(chan string, 1)
	l, err := net.Listen("tcp", "192.0.2.12:8080")
	c.must(err)
	mirror := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		select {
		case mirrored <- fmt.Sprint(r.URL, " ", r.ContentLength):
		default:
		}
	})}
	go mirror.Serve(l)
	defer mirror.Close()
	c.service("a", "mirror", "192.0.2.12")
	const web = "backendRefs: [{name: web, port: 80}]"
	o := c.route("HTTPRoute", "a", "filters", "main", `hostnames: [filters.test], rules: [
  {`+web+`, matches: [{path: {value: /old}}], filters: [{type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /new}}},
    {type: RequestMirror, requestMirror: {backendRef: {name: mirror, port: 80}}}]},
  {matches: [{path: {value: /moved}}], filters: [{type: RequestRedirect, requestRedirect: {scheme: https, port: 8443}}]},
  {`+web+`, matches: [{path: {value: /hang}}], timeouts: {request: 50ms}},
  {`+web+`, matches: [{path: {value: /guarded}}], filters: [{type: ExtensionRef, extensionRef: {group: example.com, kind: Login, name: x}}]},
  {matches: [{path: {value: /foreign}}], backendRefs: [{name: web, namespace: b, port: 80}]},
  {backendRefs: [{name: web, port: 80}, {name: missing, port: 80, weight: 0}]}]`)
	c.awaitStatus(o, "PartiallyInvalid")
	c.expect(get("http://filters.test/moved?q"), "302 https://filters.test:8443/moved?q")
	c.expect(get("http://filters.test/hang"), "504")
	c.expect(get("http://filters.test/guarded"), "500")
	c.expect(get("http://filters.test/foreign"), "500")
	c.expect(get("http://filters.test/"), "200")
	waittest.Until(c, "a request is mirrored", func() error {
		c.expect(request{address: plain, url: "http://filters.test/old/x", body: "12345"}, "200 192.0.2.10 /new/x")
		select {
		case got := <-mirrored:
			if got != "/new/x 5" {
				c.Errorf("the mirror got %q", got)
			}
			return nil
		default:
			return errors.New("none is")
		}
	})
	grant := c.apply(`{apiVersion: gateway.networking.k8s.io/v1, kind: ReferenceGrant, metadata: {namespace: b, name: a},
  spec: {from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: a}], to: [{group: "", kind: Service}]}}`)
	c.await(get("http://filters.test/foreign"), "200 192.0.2.11")
	c.delete(grant)
	c.await(get("http://filters.test/foreign"), "500")
}

func testStreams(c *cluster) {
	certificate, roots := c.certificate("a", "passed", "passed.test")
	l, err := tls.Listen("tcp", "192.0.2.13:8080", &tls.Config{Certificates: []tls.Certificate{certificate}})
	c.must(err)
	backend := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "passed") })}
	go backend.Serve(l)
	defer backend.Close()
	c.service("a", "tls", "192.0.2.13")
	packets, err := net.ListenPacket("udp", "192.0.2.10:8080")
	c.must(err)
	defer packets.Close()
	go func() {
		for buffer := make([]byte, 100); ; {
			n, from, err := packets.ReadFrom(buffer)
			if err != nil {
				return
			}
			packets.WriteTo(buffer[:n], from)
		}
	}()
	c.gateway("a", "streams", `{name: tcp, port: 81, protocol: TCP}, {name: udp, port: 53, protocol: UDP}, {name: tls, port: 443, protocol: TLS, tls: {mode: Passthrough}}`)
	c.route("TCPRoute", "a", "tcp", "streams", toWeb)
	c.route("UDPRoute", "a", "udp", "streams", toWeb)
	c.route("TLSRoute", "a", "tls", "streams", "hostnames: [passed.test], rules: [{backendRefs: [{name: tls, port: 80}]}]")
	c.await(request{address: "127.0.0.1:20081", url: "http://any/"}, "200 192.0.2.10")
	c.await(request{address: secure, url: "https://passed.test/", roots: roots}, "200 passed")
	c.expect(get("https://ingress.test/"), "200 192.0.2.11")
	conn, err := net.Dial("udp", "127.0.0.1:20053")
	c.must(err)
	defer conn.Close()
	waittest.Until(c, "a datagram comes back", func() error {
		_, writeErr := conn.Write([]byte("hello"))
		c.must(conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond)))
		buffer := make([]byte, 100)
		n, err := conn.Read(buffer)
		if err == nil && string(buffer[:n]) != "hello" {
			c.Fatalf("got %q", buffer[:n])
		}
		return errors.Join(writeErr, err)
	})
}

func testOwnAddresses(c *cluster) {
	c.awaitRecord("a/main gateway")
	c.apply(`{apiVersion: gateway.networking.k8s.io/v1, kind: Gateway, metadata: {namespace: a, name: moved, annotations: {xebec.io/own-address: "true"}},
  spec: {gatewayClassName: xebec, listeners: [%s]}}`, httpListener)
	c.apply(`{apiVersion: v1, kind: ConfigMap, metadata: {namespace: kube-system, name: xebec-load-balancer}, data: {addresses: 192.0.2.208/28}}`)
	c.socket("a/moved") // the proxy has seen the pool
	for _, namespace := range []string{"a", "b"} {
		c.gateway(namespace, "own", httpListener)
		c.route("HTTPRoute", namespace, "own", "own", "hostnames: [same.test], "+toWeb)
	}
	a, b := c.socket("a/own"), c.socket("b/own")
	c.await(request{address: a, url: "http://same.test/"}, "200 192.0.2.10")
	c.await(request{address: b, url: "http://same.test/"}, "200 192.0.2.11")
	c.expect(request{address: a, url: "http://a.test/"}, "404")
	c.await(get("http://same.test/"), "404")
	c.await(get("http://a.test/"), "200") // the older Gateways stay on the shared address
}
