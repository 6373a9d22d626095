package setup

import (
	"os"
	"path/filepath"
	"strconv"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

// writeAdminConfig writes the admin.conf of a real master. Its further contexts lead to the other
// masters, for when this one is down.
func (s *setup) writeAdminConfig() error {
	dir := s.host.CertDir(host.Master)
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
	if s.record.Node {
		access.AddContext(k, "balancer", host.BalancerAddress)
	}
	for _, m := range s.record.Masters {
		access.AddContext(k, hostOf(m), m)
	}
	return access.WriteAdminConfig(s.Dir, k)
}
