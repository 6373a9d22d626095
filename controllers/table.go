package controllers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/controllers/certificate"
	"github.com/xebec-io/xebec/controllers/cronjob"
	"github.com/xebec-io/xebec/controllers/daemonset"
	"github.com/xebec-io/xebec/controllers/deployment"
	"github.com/xebec-io/xebec/controllers/disruption"
	"github.com/xebec-io/xebec/controllers/endpoints"
	"github.com/xebec-io/xebec/controllers/endpointslice"
	"github.com/xebec-io/xebec/controllers/garbagecollector"
	"github.com/xebec-io/xebec/controllers/internal/attach"
	"github.com/xebec-io/xebec/controllers/internal/autoscaler"
	"github.com/xebec-io/xebec/controllers/internal/binder"
	"github.com/xebec-io/xebec/controllers/internal/devicetaint"
	"github.com/xebec-io/xebec/controllers/internal/ephemeral"
	"github.com/xebec-io/xebec/controllers/internal/expand"
	"github.com/xebec-io/xebec/controllers/internal/importedimage"
	"github.com/xebec-io/xebec/controllers/internal/loadbalancer"
	"github.com/xebec-io/xebec/controllers/internal/migration"
	"github.com/xebec-io/xebec/controllers/internal/resourceclaim"
	"github.com/xebec-io/xebec/controllers/internal/runtimeclass"
	"github.com/xebec-io/xebec/controllers/internal/servicecidr"
	"github.com/xebec-io/xebec/controllers/internal/snapshot"
	"github.com/xebec-io/xebec/controllers/internal/tokens"
	"github.com/xebec-io/xebec/controllers/job"
	"github.com/xebec-io/xebec/controllers/mirror"
	"github.com/xebec-io/xebec/controllers/namespace"
	"github.com/xebec-io/xebec/controllers/nodeipam"
	"github.com/xebec-io/xebec/controllers/nodelifecycle"
	"github.com/xebec-io/xebec/controllers/podeviction"
	"github.com/xebec-io/xebec/controllers/podgc"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/controllers/replicaset"
	"github.com/xebec-io/xebec/controllers/rootca"
	"github.com/xebec-io/xebec/controllers/serviceaccount"
	"github.com/xebec-io/xebec/controllers/statefulset"
	"github.com/xebec-io/xebec/controllers/storageprotection"
	"github.com/xebec-io/xebec/internal/dualstack"
)

type runner interface{ Run(context.Context) error }

type entry struct {
	name  string
	build func(reconcile.Config) (runner, error)
}

// table names all controllers.
func table(cfg Config) []entry {
	return []entry{
		{"deployment", plain(deployment.New)},
		{"replicaset", plain(replicaset.New)},
		{"replication", plain(replicaset.NewReplication)},
		{"daemonset", plain(daemonset.New)},
		{"statefulset", plain(statefulset.New)},
		{"job", plain(job.New)},
		{"cronjob", plain(cronjob.New)},
		{"horizontalpodautoscaler", plain(autoscaler.New)},
		{"endpoints", plain(endpoints.New)},
		{"endpointslice", plain(endpointslice.New)},
		{"mirror", plain(mirror.New)},
		{"nodelifecycle", func(c reconcile.Config) (runner, error) { return nodelifecycle.New(c, cfg.NodeGrace) }},
		{"podeviction", plain(podeviction.New)},
		{"disruption", plain(disruption.New)},
		{"loadbalancer", func(c reconcile.Config) (runner, error) {
			return loadbalancer.New(c, loadbalancer.Cluster(cfg.Reserved))
		}},
		{"nodeipam", func(c reconcile.Config) (runner, error) {
			return nodeipam.NewDualStack(c, nodeipam.Pool{Range: cfg.PodCIDR, Bits: cfg.NodeCIDRBits}, nodeipam.Pool{Range: cfg.SecondaryPodCIDR, Bits: cfg.SecondaryNodeCIDRBits})
		}},
		{"runtimeclass", plain(runtimeclass.New)},
		{"podgc", plain(podgc.New)},
		{"storageprotection", plain(storageprotection.New)},
		{"persistentvolume-binder", plain(binder.New)},
		{"ephemeral-volume", plain(ephemeral.New)},
		{"resourceclaim", plain(resourceclaim.New)},
		{"attachdetach", plain(attach.New)},
		{"persistentvolume-expander", plain(expand.New)},
		{snapshotController, func(c reconcile.Config) (runner, error) { return snapshot.New(c, cfg.REST) }},
		{"device-taint-eviction", plain(devicetaint.New)},
		{"namespace", func(c reconcile.Config) (runner, error) { return namespace.New(c, cfg.Metadata) }},
		{"garbagecollector", func(c reconcile.Config) (runner, error) { return garbagecollector.New(c, cfg.Metadata) }},
		{"serviceaccount", plain(serviceaccount.New)},
		{"certificate", func(c reconcile.Config) (runner, error) { return certificate.New(c, cfg.Authority) }},
		{"rootca", func(c reconcile.Config) (runner, error) { return rootca.New(c, cfg.CA) }},
		{tokenController, func(c reconcile.Config) (runner, error) { return tokens.NewFiller(c, cfg.Tokens, cfg.CA) }},
		{"legacy-token-cleaner", plain(tokens.NewLegacyCleaner)},
		{"tokencleaner", plain(tokens.NewBootstrapCleaner)},
		{"ipaddress", plain(servicecidr.NewAddresses)},
		{"servicecidr", func(c reconcile.Config) (runner, error) {
			return servicecidr.NewRanges(c, dualstack.Ranges{cfg.ServiceCIDR, cfg.SecondaryServiceCIDR})
		}},
		{imageController, func(c reconcile.Config) (runner, error) { return importedimage.New(c, cfg.REST) }},
		{"storageversionmigrator", func(c reconcile.Config) (runner, error) { return migration.New(c, cfg.Metadata) }},
	}
}

// These controllers run only if Config has what they need.
const (
	tokenController    = "serviceaccount-token"
	snapshotController = "snapshot"
	imageController    = "imported-image"
)

// Names returns the names of all controllers, sorted.
func Names() []string {
	var names []string
	for _, e := range table(Config{}) {
		names = append(names, e.name)
	}
	slices.Sort(names)
	return names
}

// CheckSelection returns an error if a value for Config.Selection names an unknown controller.
func CheckSelection(selection []string) error {
	names := Names()
	for _, item := range selection {
		item = strings.TrimSpace(item)
		if item != "*" && !slices.ContainsFunc(names, func(name string) bool { return means(strings.TrimPrefix(item, "-"), name) }) {
			return fmt.Errorf("unknown controller %q: use *, NAME or -NAME with one of %s", item, strings.Join(names, ", "))
		}
	}
	if len(selection) > 0 && !slices.ContainsFunc(names, func(name string) bool { return selected(selection, name) }) {
		return errors.New("no controller is selected: write *,-NAME to run all but one")
	}
	return nil
}

// selected follows kube-controller-manager: the first item that names a controller decides, and
// otherwise "*" does.
func selected(selection []string, name string) bool {
	all := len(selection) == 0
	for _, item := range selection {
		item, off := strings.CutPrefix(strings.TrimSpace(item), "-")
		if means(item, name) {
			return !off
		}
		all = all || item == "*"
	}
	return all
}

// means reports whether an item of a selection names a controller, in Xebec's spelling or in that of
// kube-controller-manager.
func means(item, name string) bool {
	fold := func(s string) string { return strings.ReplaceAll(strings.TrimSuffix(s, "-controller"), "-", "") }
	return fold(item) == fold(name) || upstreamNames[fold(item)] == name
}

// upstreamNames are those names of kube-controller-manager, without dashes, that differ from Xebec's.
var upstreamNames = map[string]string{
	"endpoint":                         "endpoints",
	"endpointslicemirroring":           "mirror",
	"horizontalpodautoscaling":         "horizontalpodautoscaler",
	"legacyserviceaccounttokencleaner": "legacy-token-cleaner",
	"persistentvolumeattachdetach":     "attachdetach",
	"podgarbagecollector":              "podgc",
	"replicationcontroller":            "replication",
	"rootcacertificatepublisher":       "rootca",
	"rootcacertpublisher":              "rootca",
	"servicelb":                        "loadbalancer",
	"tainteviction":                    "podeviction",
}

// plain adapts a constructor that needs nothing but what all controllers get.
func plain[T runner](build func(reconcile.Config) (T, error)) func(reconcile.Config) (runner, error) {
	return func(cfg reconcile.Config) (runner, error) { return build(cfg) }
}
