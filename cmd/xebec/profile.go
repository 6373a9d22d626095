//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/apiserver/admission"
	"github.com/xebec-io/xebec/bootstrap/master"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// systemNamespaces hold Xebec's own pods, some of which need privileges.
var systemNamespaces = []string{"kube-system", "xebec-federation", "xebec-mcs"}

// hardenedAuditPolicy records bodies only for RBAC, since almost any other kind can hold a password.
// It leaves out the routine requests that would push all others out of the bounded files.
const hardenedAuditPolicy = `
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- level: None
  nonResourceURLs: [/healthz*, /livez*, /readyz*, /version]
- level: None
  userGroups: ["` + identity.InProcess + `"]
  verbs: [get, list, watch]
- level: None
  userGroups: ["` + identity.InProcess + `", "system:nodes", "system:serviceaccounts:kube-system", "system:serviceaccounts:xebec-federation"]
  verbs: [get, update]
  resources: [{group: coordination.k8s.io, resources: [leases]}]
- level: Request
  resources: [{group: rbac.authorization.k8s.io}]
- level: Metadata
`

// profileValue is the value of --profile: true for hardened.
type profileValue bool

func addProfileFlag(f *pflag.FlagSet, hardened *bool) {
	f.Var((*profileValue)(hardened), "profile",
		"security profile: default, or hardened for restricted pods, seccomp, an audit log, no external IPs and network policies for the add-ons")
}

func (v *profileValue) Set(name string) error {
	if name != "default" && name != "hardened" {
		return errors.New("choose default or hardened")
	}
	*v = name == "hardened"
	return nil
}

func (v *profileValue) String() string {
	if *v {
		return "hardened"
	}
	return ""
}

func (*profileValue) Type() string { return "string" }

// hardenAudit gives the profile's values to the audit flags that the user has left out.
func (f *apiFlags) hardenAudit(set *pflag.FlagSet, dataDir string) (err error) {
	f.audit.DefaultPolicy = hardenedAuditPolicy
	for name, value := range map[string]string{
		"audit-log-path": filepath.Join(dataDir, "audit", "audit.log"), "audit-log-maxage": "30", "audit-log-maxbackup": "10",
		// A disk that stalls must not hold up requests.
		"audit-log-mode": "batch", "audit-log-batch-max-size": "100", "audit-log-batch-max-wait": "1s",
	} {
		if !set.Changed(name) {
			err = errors.Join(err, set.Set(name, value))
		}
	}
	return err
}

// applyAdmission sets up the admission plugins. The user's flags override the profile.
func (f *apiFlags) applyAdmission(cfg *master.Config) (err error) {
	if deny := "DenyServiceExternalIPs"; cfg.Hardened && !slices.Contains(f.withoutThese, deny) {
		f.plugins = append(f.plugins, deny)
	}
	if cfg.Plugins, err = admission.NewPlugins(f.plugins, f.withoutThese); err != nil {
		return err
	}
	if cfg.AdmissionFile != "" {
		if cfg.Plugins, err = cfg.Plugins.Configured(cfg.AdmissionFile); err != nil {
			return fmt.Errorf("--admission-control-config-file: %w", err)
		}
	} else if cfg.Hardened {
		cfg.Plugins = cfg.Plugins.Restricted(systemNamespaces...)
	}
	return nil
}
