package proxy

import (
	"net"
	"net/http"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestClusterPolicy(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.serve(l.node, "node", ":30080")
		l.service("")
		for _, to := range []string{"$CLUSTER:80", "$CLUSTER:81", "$VIP:80", "$NODE:30080"} {
			l.expect(l.outside, to, "refused")
			l.expect(l.a, to, "refused")
			l.expect(l.node, to, "refused")
		}

		l.endpoints(podA)
		l.expect(l.b, "$CLUSTER:80", "a from $B")
		l.expect(l.a, "$CLUSTER:80", "a from $BRIDGE")
		l.expect(l.node, "$CLUSTER:80", "a from $NODE")
		l.endpoints(podFar)
		for _, to := range []string{"$CLUSTER:80", "$VIP:80", "$NODE:30080"} {
			l.expect(l.outside, to, "far from $TUNNEL")
		}
		l.expect(l.node, "127.0.0.1:30080", "node from 127.0.0.1")

		// An external IP that is the node's own takes only its port.
		l.service(`externalIPs: ["$NODE"]`)
		l.expect(l.outside, "$NODE:80", "far from $TUNNEL")
		l.awaitStatus("$NODE:10256/healthz", http.StatusOK)

		l.must(l.api.CoreV1().Services("default").Delete(l.Context(), "web", metav1.DeleteOptions{}))
		l.expect(l.outside, "$NODE:30080", "node from $OUTSIDE")
	})
}

// A master's address is an endpoint of the Service "kubernetes". Source NAT would reset the
// connections that it had to itself before the proxy started.
func TestNodeReachesItselfWithoutNAT(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.serve(l.node, "node", ":8080")
		l.service("")
		l.endpoints(`{addresses: ["$NODE"]`)
		l.expect(l.node, "$CLUSTER:80", "node from $NODE")

		var listener net.Listener
		l.must(l.node.Do(func() (err error) { listener, err = net.Listen("tcp", ":6443"); return err }))
		defer listener.Close()
		client, err := l.dial(l.node, "tcp", "$NODE:6443")
		l.must(err)
		defer client.Close()
		server, err := listener.Accept()
		l.must(err)
		defer server.Close()
		if got, want := server.RemoteAddr().String(), client.LocalAddr().String(); got != want {
			l.Errorf("the connection from %s came from %s", want, got)
		}
	})
}

func TestExternalIPCannotHideAMaster(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.serve(l.node, "master", ":80")
		l.service(`externalIPs: ["$NODE"]`)
		l.endpoints(podFar)
		l.expect(l.outside, "$NODE:80", "far from $TUNNEL")
		l.put(&discoveryv1.EndpointSlice{}, `{metadata: {name: kubernetes, namespace: default, labels: {kubernetes.io/service-name: kubernetes}},
  ports: [{port: 80}], endpoints: [{addresses: ["$NODE"]}]}`)
		l.expect(l.outside, "$NODE:80", "master from $OUTSIDE")
		l.expect(l.outside, "$VIP:80", "far from $TUNNEL")
		l.awaitEvent("web", "AddressConflict")
	})
}

func TestLocalPolicies(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.service("externalTrafficPolicy: Local, internalTrafficPolicy: Local, healthCheckNodePort: 31000, sessionAffinity: ClientIP")
		l.endpoints(podFar)
		for _, to := range []string{"$VIP:80", "$NODE:30080"} {
			l.expect(l.b, to, "far from $B")
			l.expect(l.node, to, "far from $TUNNEL")
			l.expect(l.outside, to, "dropped")
		}
		l.expect(l.b, "$CLUSTER:80", "dropped")
		l.awaitStatus("$NODE:31000/healthz", http.StatusServiceUnavailable)

		// A client from outside loses its affinity to an endpoint that the policy now forbids.
		l.service("sessionAffinity: ClientIP")
		l.expect(l.outside, "$VIP:80", "far from $TUNNEL")
		l.expect(l.outside, "$NODE:31000", "refused")
		l.endpoints(podFar, podA)
		l.service("externalTrafficPolicy: Local, internalTrafficPolicy: Local, healthCheckNodePort: 31000, sessionAffinity: ClientIP")
		l.expect(l.outside, "$VIP:80", "a from $OUTSIDE")
		l.expect(l.outside, "$NODE:30080", "a from $OUTSIDE")
		l.expect(l.b, "$CLUSTER:80", "a from $B")
		l.awaitStatus("$NODE:31000/healthz", http.StatusOK)

		// A terminating endpoint serves while the load balancer learns to avoid the node.
		l.endpoints(podFar, podA+", conditions: {ready: false, serving: true, terminating: true}")
		l.awaitStatus("$NODE:31000/healthz", http.StatusServiceUnavailable)
		l.expect(l.outside, "$VIP:80", "a from $OUTSIDE")
	})
}

func TestSourceRanges(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.endpoints(podFar)
		l.service(`loadBalancerSourceRanges: [" $A/$HOST", "$OUTSIDE/$SUBNET"]`)
		l.expect(l.outside, "$VIP:80", "far from $TUNNEL")
		l.expect(l.a, "$VIP:80", "far from $TUNNEL")
		l.expect(l.b, "$VIP:80", "dropped")

		l.service(`loadBalancerSourceRanges: ["$B/$HOST"], externalTrafficPolicy: Local`)
		l.expect(l.b, "$VIP:80", "far from $B")
		l.expect(l.a, "$VIP:80", "dropped")
		l.expect(l.node, "$VIP:80", "dropped")
		l.expect(l.a, "$NODE:30080", "far from $A")
	})
}

func TestTopology(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.service("")
		l.endpoints(podA+", hints: {forNodes: [{name: n1}]}", podFar+", hints: {forNodes: [{name: n2}]}")
		l.expect(l.b, "$CLUSTER:80", "a from $B")
		l.endpoints(podA+", hints: {forZones: [{name: east}]}", podFar+", hints: {forZones: [{name: west}]}")
		l.put(&corev1.Node{}, "metadata: {name: n1, labels: {topology.kubernetes.io/zone: west}}")
		l.expect(l.b, "$CLUSTER:80", "far from $B")
		l.put(&corev1.Node{}, "metadata: {name: n1, labels: {topology.kubernetes.io/zone: east}}")
		l.expect(l.b, "$CLUSTER:80", "a from $B")
	})
}

// A UDP client that keeps its port follows the endpoints.
func TestUDPFlows(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		var clients []net.Conn
		for _, to := range []string{"$NODE:30080", "$VIP:80"} {
			conn, err := l.dial(l.outside, "udp", to)
			l.must(err)
			defer conn.Close()
			ask(conn, nil) // leaves an untranslated flow
			clients = append(clients, conn)
		}
		expect := func(want string) {
			l.Helper()
			for _, conn := range clients {
				l.await(conn.RemoteAddr().String(), want, 1, func() string { return ask(conn, nil) })
			}
		}
		l.service("")
		l.endpoints(podA)
		expect("a from $BRIDGE")
		l.endpoints()
		expect("refused")
		l.endpoints(podB)
		expect("b from $BRIDGE")

		// Flows stay with an endpoint that still serves.
		l.endpoints(podA, podB+", conditions: {ready: false, serving: true, terminating: true}")
		l.expect(l.outside, "$VIP:80", "a from $BRIDGE")
		expect("b from $BRIDGE")

		l.stop()
		l.endpoints(podFar)
		l.start(Mode(*mode))
		expect("far from $TUNNEL")
	})
}

func TestHostPorts(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.serve(l.node, "node", "127.0.0.1:9000")
		l.put(&corev1.Pod{}, `{metadata: {name: a, namespace: default}, status: {podIPs: [{ip: 10.244.0.2}, {ip: "fd00:244::2"}]},
  spec: {nodeName: n1, containers: [{name: c, ports: [
    {containerPort: 8080, hostPort: 1}, {containerPort: 8080, hostPort: 2, hostIP: 127.0.0.1}, {containerPort: 8080, hostPort: 3, hostIP: "::"},
    {containerPort: 8080, hostPort: 4, hostIP: "$NODE"}, {containerPort: 8080, hostPort: 8080, hostIP: "$FAR"},
    {containerPort: 8080, hostPort: 5, hostIP: "::1"}]}]}}`)
		l.expect(l.outside, "$NODE:1", "a from $OUTSIDE")
		l.expect(l.a, "$NODE:1", "a from $BRIDGE")
		l.expect(l.node, "127.0.0.1:1", "a from 10.244.0.1")
		l.expect(l.node, "127.0.0.1:2", "a from 10.244.0.1")
		l.expect(l.outside, "$NODE:2", "refused")
		l.expect(l.outside, "$NODE:3", [2]string{"refused", "a from $OUTSIDE"}[l.family])
		l.expect(l.outside, "$NODE:4", "a from $OUTSIDE")
		l.expect(l.b, "$BRIDGE:4", "refused")
		l.expect(l.b, "$FAR:8080", "far from $B") // not an address of the node
		l.awaitEvent("a", "HostPortUnsupported")

		// The way from the loopback address to the pods is not a way back.
		l.b.Run("echo 1 >/proc/sys/net/ipv4/conf/eth0/route_localnet; ip address del 127.0.0.1/8 dev lo; ip route add 127.0.0.1 via 10.244.0.1")
		l.expect(l.b, "127.0.0.1:9000", "dropped")
	})
}

func TestConflictingExternalIP(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.service("")
		l.endpoints(podA)
		l.put(&corev1.Service{}, `{metadata: {name: other, namespace: default},
  spec: {clusterIP: "${CLUSTER}0", externalIPs: ["$CLUSTER"], ports: [{port: 80}]}}`)
		l.awaitEvent("other", "AddressConflict")
		l.expect(l.b, "$CLUSTER:80", "a from $B")
	})
}

func TestHealthPorts(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.awaitStatus("$NODE:10256/healthz", http.StatusOK)
		l.awaitStatus("$NODE:10249/metrics", http.StatusOK)
		l.awaitStatus("$NODE:10249/proxyMode", http.StatusOK)
		l.put(&corev1.Node{}, "{metadata: {name: n1}, spec: {taints: [{key: ToBeDeletedByClusterAutoscaler, effect: NoSchedule}]}}")
		l.awaitStatus("$NODE:10256/healthz", http.StatusServiceUnavailable)
		l.awaitStatus("$NODE:10256/livez", http.StatusOK)

		var squatter net.Listener
		l.must(l.node.Do(func() (err error) { squatter, err = net.Listen("tcp", ":31000"); return err }))
		l.endpoints(podA)
		l.service("externalTrafficPolicy: Local, healthCheckNodePort: 31000")
		l.awaitEvent("web", "FailedToStartServiceHealthcheck")
		squatter.Close()
		l.awaitStatus("$NODE:31000/", http.StatusOK)
	})
}

func TestRulesReturn(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.service(`externalTrafficPolicy: Local, sessionAffinity: ClientIP, loadBalancerSourceRanges: ["$OUTSIDE/$SUBNET"]`)
		l.endpoints(podA)
		l.expect(l.outside, "$VIP:80", "a from $OUTSIDE")
		if listing := l.node.Run("nft list ruleset"); !strings.Contains(listing, l.expand("$CLUSTER . tcp . 80")) {
			l.Errorf("the Service is not readable in:\n%s", listing)
		}
		table := [2]string{" ip xebec-proxy ", " ip6 xebec-proxy "}[l.family]
		for _, command := range []string{"flush ruleset", "flush chain" + table + "dispatch", "delete element" + table + "services { $VIP . tcp . 80 }"} {
			l.node.Run("nft '" + l.expand(command) + "'")
			l.expect(l.outside, "$VIP:80", "a from $OUTSIDE")
		}
	})
}

// The outer packet of a tunnel would inherit the mark. Another table's masquerading comes first if
// it has the usual priority and is younger.
func TestMarkIsCleared(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.node.Run(`nft 'add table inet other
			add chain inet other source { type nat hook postrouting priority 100; }; add rule inet other source oifname to-far masquerade
			add chain inet other last { type filter hook postrouting priority 200; }; add rule inet other last meta mark != 0 drop'`)
		l.service("")
		l.endpoints(podFar)
		l.expect(l.outside, "$NODE:30080", "far from $TUNNEL")
	})
}

func TestModeNoneKeepsOnlyHostPorts(t *testing.T) {
	inBothFamilies(t, func(l *lab) {
		l.serve(l.node, "node", ":30080")
		l.service("")
		l.endpoints(podA)
		l.put(&corev1.Pod{}, `{metadata: {name: b, namespace: default}, status: {podIP: "$B"},
  spec: {nodeName: n1, containers: [{name: c, ports: [{containerPort: 8080, hostPort: 1}]}]}}`)
		l.expect(l.outside, "$NODE:30080", "a from $BRIDGE")
		l.stop()
		l.expect(l.outside, "$NODE:30080", "a from $BRIDGE")

		l.start(None)
		l.expect(l.outside, "$NODE:30080", "node from $OUTSIDE")
		l.expect(l.outside, "$NODE:1", "b from $OUTSIDE")
		l.expect(l.outside, "$NODE:10256", "refused")
		l.stop()
		l.must(l.node.Do(Remove))
		l.expect(l.outside, "$NODE:1", "refused")
	})
}

func TestChangeOfMode(t *testing.T) {
	if Mode(*mode) != IPVS {
		t.Skip("run `make test-guest`")
	}
	inBothFamilies(t, func(l *lab) {
		l.service("")
		l.endpoints(podA)
		l.expect(l.b, "$CLUSTER:80", "a from $B")
		for _, next := range []Mode{NFTables, IPVS, NFTables} {
			traces := map[Mode]string{NFTables: "0", IPVS: "1"}[next]
			l.stop()
			l.start(next)
			l.expect(l.b, "$CLUSTER:80", "a from $B")
			for _, script := range []string{"grep Masq /proc/net/ip_vs", "ip rule | grep fwmark", "ip -6 rule | grep fwmark"} {
				l.await(script, traces, 1, func() string { return strings.TrimSpace(l.node.Run(script + " | head -1 | wc -l")) })
			}
		}
	})
}
