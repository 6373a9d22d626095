package soak

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/addons/volumes"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/hosttest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

const masterFlags = " --no-node --certificate-lifetime 6m --etcd-compaction-interval 30s --history-retention 1h --history-size 8Mi" +
	" --backup-snapshot-interval 1m --backup-keep 3m"

// cluster has three masters and two nodes. The first of each are never restarted, since that would
// hide a leak. The second node has the database.
type cluster struct {
	*uptest.Cluster
	masters, nodes []*hosttest.Host
	backups        string
	postgres       string // the directory of its programs
}

func start(t *testing.T) *cluster {
	site := hosttest.NewSite(t)
	for range 5 {
		site.AddHost()
	}
	c := &cluster{masters: site.Hosts[:3], nodes: site.Hosts[3:], backups: filepath.Join(site.Dir, "backups")}
	t.Cleanup(func() {
		for _, h := range c.nodes { // Loop devices outlive a host.
			_ = volumes.Detach(h.Dir + "/var/lib/kubelet")
		}
	})
	site.Must(os.Mkdir(c.backups, 0o700))
	flags := masterFlags + " --backup " + c.backups
	joinMaster, joinNode := site.JoinLines(c.masters[0].Run("xebec init" + flags))
	for _, h := range c.masters[1:] {
		h.Run(joinMaster + flags)
	}
	for _, h := range c.nodes {
		h.Run(joinNode)
	}
	// A copy of the administrator's certificate would expire.
	c.masters[0].Run("xebec kubectl create clusterrolebinding soak --clusterrole cluster-admin --serviceaccount xebec-users:soak")
	c.Cluster = uptest.Connect(t, site.Dir, c.masters[0].Run("xebec user add soak --role admin"))

	c.Kubectl("-n", "kube-system", "set", "env", "daemonset/xebec-logs", "MAX_AGE=3m")
	c.Kubectl("annotate", "storageclasses", "--all", "--overwrite", "xebec.io/keep-deleted-volumes=2m", "volumes.xebec.io/backup-schedule=never")
	c.postgres = c.ImportPostgres()
	_, err := c.xebec(t.Context(), c.manifest("workloads.yaml"), "kubectl", "apply", "-f", "-")
	site.Must(err)
	for _, name := range strings.Fields(c.Kubectl("-n", "kube-system", "get", "daemonsets,deployments", "-o", "name")) {
		c.Kubectl("-n", "kube-system", "rollout", "status", name, "--timeout", uptest.Limit.String())
	}
	return c
}

func (c *cluster) manifest(name string) string {
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		c.Fatal(err)
	}
	return strings.NewReplacer("XEBEC_IMAGE", release.Image(), "POSTGRES_IMAGE", uptest.PostgresImage, "POSTGRES_BIN", c.postgres,
		"FIRST_NODE", c.nodes[0].Name, "SECOND_NODE", c.nodes[1].Name).Replace(string(text))
}
