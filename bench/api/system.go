package api

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/bootstrap/master"
)

// System is something that serves the API.
type System struct {
	name string
	// store and api return the command lines of a master. store is nil if the store is embedded.
	store, api func(*cluster, place) []string
	// components returns those of the controller manager and the scheduler, by name. It is nil if
	// they are embedded.
	components func(c *cluster, kubeconfig string) map[string][]string
}

// podRange has room for 16,000 nodes.
const podRange = "10.0.0.0/10"

// place is where one master is.
type place struct {
	name             string
	api, store, peer netip.AddrPort
}

// Xebec is the masters of a xebec program.
func Xebec(program string) System {
	return System{name: "xebec", api: func(c *cluster, p place) []string {
		return append([]string{
			program, "server", "--name", p.name, "--data-dir", c.dataDir(p), "--cert-dir", c.local.CertDir,
			"--advertise-address", p.api.Addr().String(), "--bind-address", p.api.Addr().String(),
			"--secure-port", port(p.api), "--client-port", port(p.store), "--peer-port", port(p.peer),
			"--initial-cluster", c.initialCluster("https"), "--cluster-cidr", podRange,
			fmt.Sprint("--disable-controllers=", !c.controllers), fmt.Sprint("--disable-scheduler=", !c.scheduler),
		}, c.flags...)
	}}
}

// Kubernetes is one kube-apiserver and one etcd per master. They connect without TLS, which favours
// them.
func Kubernetes(apiserver, etcd string) System {
	store := func(c *cluster, p place) []string {
		client, peer := "http://"+p.store.String(), "http://"+p.peer.String()
		return []string{
			etcd, "--name", p.name, "--data-dir", c.dataDir(p), "--initial-cluster", c.initialCluster("http"),
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--log-level", "error",
		}
	}
	api := func(c *cluster, p place) []string {
		file := func(name string) string { return filepath.Join(c.local.CertDir, name) }
		return []string{
			apiserver, "--etcd-servers", "http://" + p.store.String(), "--endpoint-reconciler-type", "none",
			"--advertise-address", p.api.Addr().String(), "--bind-address", p.api.Addr().String(), "--secure-port", port(p.api),
			"--tls-cert-file", file("apiserver.crt"), "--tls-private-key-file", file("apiserver.key"), "--client-ca-file", file("ca.crt"),
			"--service-account-issuer", "https://kubernetes.default.svc", "--service-account-key-file", file("service-account.crt"),
			"--service-account-signing-key-file", file("service-account.key"), "--encryption-provider-config", file(master.EncryptionFile),
			"--authorization-mode", "Node,RBAC", "--service-cluster-ip-range", bootstrap.ServiceRange.String(),
		}
	}
	return System{name: "kubernetes", store: store, api: api}
}

// KubernetesCluster is [Kubernetes] with kube-controller-manager and kube-scheduler. Their clients'
// rate limits are lifted, since those would be all that is measured.
func KubernetesCluster(apiserver, etcd, controllerManager, scheduler string) System {
	s := Kubernetes(apiserver, etcd)
	s.components = func(c *cluster, kubeconfig string) map[string][]string {
		common := []string{"--kubeconfig", kubeconfig, "--secure-port=0", "--kube-api-qps=10000", "--kube-api-burst=10000"}
		commands := map[string][]string{}
		if c.scheduler {
			commands["scheduler"] = append([]string{scheduler}, common...)
		}
		if c.controllers {
			commands["controllers"] = append([]string{
				controllerManager, "--allocate-node-cidrs", "--cluster-cidr", podRange, "--root-ca-file", filepath.Join(c.local.CertDir, "ca.crt"),
			}, common...)
		}
		return commands
	}
	return s
}

func port(address netip.AddrPort) string { return fmt.Sprint(address.Port()) }

func (c *cluster) dataDir(p place) string { return filepath.Join(c.servers.Folder(), p.name) }

// initialCluster is the masters' stores in the form of etcd's flag.
func (c *cluster) initialCluster(scheme string) string {
	var members []string
	for _, p := range c.places {
		members = append(members, fmt.Sprintf("%s=%s://%s", p.name, scheme, p.peer))
	}
	return strings.Join(members, ",")
}
