package cluster

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/scheduler"
)

// Each pod is scheduled by the profile that it names, and by none if there is no such profile.
func TestSchedulerProfiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "scheduler.yaml")
	if err := os.WriteFile(path, []byte(`
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
profiles:
- schedulerName: default-scheduler
- schedulerName: packing
  pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: {type: MostAllocated}}}]
`), 0o600); err != nil {
		t.Fatal(err)
	}
	settings, err := scheduler.LoadSettings(path)
	if err != nil {
		t.Fatal(err)
	}
	bubbletest.Run(t, func(t *testing.T) {
		c := startAPI(t)
		c.run(func(ctx context.Context) error {
			return scheduler.Run(ctx, scheduler.Config{Client: c, Identity: "test", Election: patientElection, Settings: settings})
		})
		for _, name := range []string{"busy", "idle"} {
			c.create(nodesPath, "metadata: {name: "+name+"}\nstatus: {allocatable: {cpu: 1, memory: 1Gi, pods: 9}}")
			c.patch(nodesPath+"/"+name, `{"spec": {"taints": null}}`)
		}
		c.create(podsPath, barePod("running", "busy", ""))
		for _, test := range []struct{ profile, want string }{{"packing", "busy"}, {"default-scheduler", "idle"}, {"other", ""}} {
			time.Sleep(time.Second)
			c.create(podsPath, "metadata: {name: "+test.profile+"}\nspec: {schedulerName: "+test.profile+", containers: [{name: c, image: i}]}")
			time.Sleep(time.Second)
			c.expect(podsPath+"/"+test.profile, "spec.nodeName", test.want)
		}
	})
}
