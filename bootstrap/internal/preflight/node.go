package preflight

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/xebec-io/xebec/internal/oci/bundle"
)

// kubelets are the programs that run a kubelet, by their name in /proc/PID/comm.
var kubelets = []string{"kubelet", "kubelite", "k3s", "k3s-server", "k3s-agent"}

func checkKubelet(_ context.Context, in *inspection) {
	if !in.Node || in.Sandbox != nil {
		return
	}
	// A kubelet in another network namespace, as in a kind cluster, is on another host.
	network := func(process string) string {
		target, _ := os.Readlink(in.path(filepath.Join("proc", process, "ns/net")))
		return target
	}
	processes, _ := os.ReadDir(in.path("proc"))
	for _, p := range processes {
		name := in.read(filepath.Join("proc", p.Name(), "comm"))
		if slices.Contains(kubelets, name) && network(p.Name()) == network("self") {
			in.fail("%s (pid %s) already runs pods on this host: stop and disable it, or use another host", name, p.Name())
		}
	}
}

// The runtime uses the first configuration in the directory, in lexical order.
const cniDir, ownCNI = "/etc/cni/net.d", "10-xebec.conflist"

func checkCNI(_ context.Context, in *inspection) {
	if !in.Node || in.Sandbox != nil || in.OtherCNI {
		return
	}
	files, _ := os.ReadDir(in.path(cniDir))
	for _, f := range files {
		if f.Name() == ownCNI || !slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(f.Name())) {
			continue
		}
		file := filepath.Join(cniDir, f.Name())
		if f.Name() < ownCNI {
			in.fail("%s would configure the pods' network instead of Xebec: move it out of %s", file, cniDir)
		} else {
			in.warn("%s belongs to another network plugin, and Xebec's %s takes precedence: move it away if it is left over", file, ownCNI)
		}
	}
}

func checkRuntime(_ context.Context, in *inspection) {
	if !in.Node || in.ExternalRuntime {
		return
	}
	if err := bundle.Check(in.RuntimeDir); err != nil {
		in.fail("%v", err)
	}
}
