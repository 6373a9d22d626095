package diagnose

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/client-go/util/cert"
	"k8s.io/utils/ptr"
	gw "sigs.k8s.io/gateway-api/apis/v1"
)

// A certificate expires soon within this time, and within the last tenth of its life.
const expiresSoon = 14 * 24 * time.Hour

func (q *inquiry) ingressCertificates(in *networkingv1.Ingress) (causes []*cause) {
	if in.Annotations["nginx.ingress.kubernetes.io/ssl-passthrough"] == "true" {
		return nil
	}
	for _, entry := range in.Spec.TLS {
		hosts := entry.Hosts
		if len(hosts) == 0 && len(in.Spec.TLS) == 1 && len(in.Spec.Rules) == 1 {
			hosts = []string{in.Spec.Rules[0].Host}
		}
		if secret, found := get[*corev1.Secret](q, in.Namespace, entry.SecretName); found == present {
			causes = append(causes, q.certificate(secret, hosts...)...)
		}
	}
	return causes
}

func (q *inquiry) listenerCertificates(namespace string, host *gw.Hostname, tls *gw.ListenerTLSConfig) (causes []*cause) {
	if tls == nil || ptr.Deref(tls.Mode, gw.TLSModeTerminate) != gw.TLSModeTerminate {
		return nil
	}
	if len(tls.CertificateRefs) > 1 { // Any one of them may be for the host.
		host = nil
	}
	for _, ref := range tls.CertificateRefs {
		if ptr.Deref(ref.Kind, "Secret") != "Secret" {
			continue
		}
		if secret, found := get[*corev1.Secret](q, string(ptr.Deref(ref.Namespace, gw.Namespace(namespace))), string(ref.Name)); found == present {
			causes = append(causes, q.certificate(secret, string(ptr.Deref(host, "")))...)
		}
	}
	return causes
}

// certificate checks what every client would: the dates and the names. Which CAs clients trust is not
// known, and a Secret without a usable certificate is for the proxy to report.
func (q *inquiry) certificate(secret *corev1.Secret, hosts ...string) []*cause {
	chain, err := cert.ParseCertsPEM(secret.Data[corev1.TLSCertKey])
	if err != nil {
		return nil
	}
	leaf := chain[0]
	others := filter(hosts, func(host string) bool {
		return host != "" && !strings.HasPrefix(host, "*") && leaf.VerifyHostname(host) != nil
	})
	f := Finding{Object: identify(secret), Next: kubectl("describe", identify(secret)), Evidence: []string{
		about(secret, fmt.Sprintf("it is valid from %s to %s, for the DNS names: %s", timestamp(leaf.NotBefore), timestamp(leaf.NotAfter), some(leaf.DNSNames))),
	}}
	var problem string
	switch left := leaf.NotAfter.Sub(q.now); {
	case left < 0:
		f.Code, problem = "CertificateExpired", "has expired"
	case leaf.NotBefore.Sub(q.now) > slow:
		f.Code, problem = "CertificateNotYetValid", "is not valid yet"
	case others != nil:
		f.Code, problem = "CertificateHostMismatch", "is not valid for the host "+some(others)
	case left < min(expiresSoon, leaf.NotAfter.Sub(leaf.NotBefore)/10):
		f.Code, f.Severity, problem = "CertificateExpiresSoon", Warning, "expires soon"
	default:
		return nil
	}
	f.Cause = fmt.Sprintf("The certificate in Secret %s %s.", secret.Name, problem)
	return q.certain(f)
}
