package master

import (
	"net/http"

	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/ingress"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

// routes are Xebec's own paths on the API port.
func (m *master) routes() map[string]http.Handler {
	routes := m.enrollment().Routes()
	routes[ingress.ControllerRoute] = &m.ingress
	routes["GET "+clusterapi.SelfPath] = http.HandlerFunc(m.serveSelf)
	routes["GET "+clusterapi.MastersPath] = http.HandlerFunc(m.serveMasters)
	routes["POST "+clusterapi.MastersPath] = agent.OnlyAdministrators(http.HandlerFunc(m.serveChange))
	routes["GET "+volumeapi.CatalogPath] = m.volumeCatalog()
	m.addUpgradeRoutes(routes)
	routes["POST "+rotation.Path] = agent.OnlyAdministrators(serveJSON(m.serveRotation))
	routes["POST "+rotation.CertificatePath] = agent.OnlyAdministrators(serveJSON(m.serveCertificate))
	routes["POST "+peersPath] = agent.OnlyMasters(serveJSON(m.servePeers))
	routes["GET "+keysPath] = agent.OnlyMasters(serveJSON(m.reportKeys))
	routes["PUT "+keysPath] = agent.OnlyMasters(serveJSON(m.receiveKeys))
	return routes
}

func (m *master) enrollment() *enroll.Server {
	s := &enroll.Server{
		Master: m.certificateSpec(), CertDir: m.CertDir, APIPort: m.APIPort, Logger: m.Logger,
		PodRanges: m.podRanges(), ServiceRanges: m.serviceRanges(), NodeCIDRBits: m.nodeCIDRBits(), Network: string(m.Network),
		ProxyMode: string(m.ProxyMode), IPVSScheduler: m.IPVSScheduler, Issuer: m.Issuer, Hardened: m.Hardened,
		Format:  m.activeFormat,
		Members: func() membership.List { return membership.List{} },
		Client:  func() (kubernetes.Interface, error) { return m.api.own() },
	}
	// Masters that differ in these cannot read one another's Secrets or tokens.
	if m.EncryptionFile != "" {
		s.SharedFlags = append(s.SharedFlags, "encryption-provider-config")
	}
	if m.AdmissionFile != "" {
		s.SharedFlags = append(s.SharedFlags, "admission-control-config-file")
	}
	if m.Files.AccountKey != "" {
		s.SharedFlags = append(s.SharedFlags, "service-account-signing-key-file")
	}
	if m.store != nil {
		s.Members = m.store.Member.Members
	}
	return s
}
