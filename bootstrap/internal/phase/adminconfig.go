//go:build linux && !client

package phase

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

// RepairAdmin creates the administrator's certificates and admin.conf on a real master, where they
// are missing or damaged. It returns their names.
func RepairAdmin(h *host.Local) ([]string, error) {
	repaired, failed := certs.RepairAdmin(h.CertDir(host.Master), time.Now())
	if usable(access.AdminConfig(h.Dir)) {
		return repaired, failed
	}
	if err := writeAdminConfig(h); err != nil {
		return repaired, errors.Join(failed, err)
	}
	return append(repaired, access.AdminConfig(h.Dir)), failed
}

// usable reports whether a kubeconfig has a server and complete credentials.
func usable(kubeconfig string) bool {
	k, err := access.Target{Kubeconfig: kubeconfig}.Load()
	if err != nil {
		return false
	}
	configs, err := access.Configs(k)
	if err != nil || len(configs) == 0 {
		return false
	}
	c := configs[0]
	_, err = rest.TLSConfigFor(c)
	return err == nil && (len(c.KeyData) > 0 || c.KeyFile != "" || c.BearerToken != "" || c.ExecProvider != nil)
}

// writeAdminConfig writes the admin.conf of a real master. Its further contexts lead to the other
// masters, for when this one is down.
func writeAdminConfig(h *host.Local) error {
	dir := h.CertDir(host.Master)
	ca, err := os.ReadFile(filepath.Join(dir, certs.ClusterCA+".crt"))
	if err != nil {
		return err
	}
	admin, err := pki.Read(dir, certs.Admin)
	if err != nil {
		return err
	}
	// Loopback, because no HTTP proxy is asked for it.
	k := access.NewKubeconfig(access.ContextName, "https://127.0.0.1:"+strconv.Itoa(hostport.API), ca, admin)
	if h.Record.Node {
		access.AddContext(k, "balancer", host.BalancerAddress)
	}
	for _, m := range h.Record.Masters {
		access.AddContext(k, input.Host(m), m)
	}
	return access.WriteAdminConfig(h.Dir, k)
}
