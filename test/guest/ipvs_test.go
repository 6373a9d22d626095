//go:build guest

package guest

import (
	"errors"
	"testing"
)

// The proxy's own tests of all Service fields, in both families, with IPVS choosing the endpoints.
func TestIPVSServices(t *testing.T) {
	g := boot(t)
	g.run("modprobe -a br_netfilter ip_vs; cp " + g.shareTests("proxy") + " /root/")
	for _, name := range []string{
		"ClusterPolicy", "LocalPolicies", "SourceRanges", "Topology", "UDPFlows", "HostPorts", "RulesReturn", "MarkIsCleared",
		"ModeNoneKeepsOnlyHostPorts", "ChangeOfMode",
	} {
		t.Run(name, func(t *testing.T) {
			if out, err := g.try("/root/proxy.test -mode ipvs -patience 3s -test.run '^Test" + name + "$'"); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func TestIPVSCluster(t *testing.T) {
	g := boot(t)
	g.install()
	const up = "xebec up --isolated --masters 1 --nodes 1 --example=false --disable volumes,snapshots,resource-metrics,metrics,logs"
	g.run(up + " --proxy-mode ipvs --ipvs-scheduler lc")
	deploy(g)
	const onNode = `nsenter --target "$(cut -d' ' -f1 /var/lib/xebec/node-1/pid)" --net `
	servers := onNode + "cat /proc/net/ip_vs"
	g.run(servers + " | grep ':0050 lc'")
	g.run(servers + " | grep -E ':1F90 +Masq +1 +[0-9]+ +[1-9]'") // an endpoint has had a connection

	// Packets that IPVS forwards are subject to policies. The client is on no Service's list.
	g.run("xebec kubectl run client --image busybox:test -- busybox sleep 9999")
	g.eventually("the client runs", g.succeeds("pgrep -fx 'busybox sleep 9999'"))
	address := g.run("xebec kubectl get service web -o jsonpath={.spec.clusterIP}")
	fetch := g.succeeds(`nsenter --target "$(pgrep -fx 'busybox sleep 9999')" --net curl -sf --noproxy '*' -m 10 http://` + address)
	blocked := func() error {
		if fetch() == nil {
			return errors.New("the Service answers")
		}
		return nil
	}
	policy := func(spec string) {
		g.run("xebec kubectl apply -f - <<<'{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: p}, spec: " + spec + "}'")
	}
	for _, direction := range []struct{ kind, rules string }{
		{"Ingress", "ingress: [{from: [{podSelector: {matchLabels: {run: client}}}]}]"},
		{"Egress", "egress: [{to: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 8080}]}]"},
	} {
		g.eventually("the Service answers", fetch)
		policy("{podSelector: {}, policyTypes: [" + direction.kind + "]}")
		g.eventually(direction.kind+" is denied", blocked)
		policy("{podSelector: {}, policyTypes: [" + direction.kind + "], " + direction.rules + "}")
	}
	g.eventually("the Service answers", fetch)
	g.run("xebec down")
}
