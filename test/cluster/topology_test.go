package cluster

import (
	"fmt"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestTopologyModeAutoFollowsTheNodes(t *testing.T) {
	c := start(t)
	c.create(servicesPath, `{metadata: {name: web, annotations: {service.kubernetes.io/topology-mode: Auto}}, spec: {selector: {app: web}, ports: [{port: 80}]}}`)
	for _, name := range []string{"a", "b"} {
		c.node(name, "4")
		c.create(podsPath, fmt.Sprintf("{metadata: {name: %s, labels: {app: web}}, spec: {nodeName: %[1]s, containers: [{name: c, image: i}]}}", name))
	}
	for _, name := range []string{"a", "b"} {
		c.patch(nodesPath+"/"+name, `{"metadata": {"labels": {"topology.kubernetes.io/zone": "`+name+`"}}}`)
	}
	c.await("a hint for each zone", func() (bool, any) {
		list, err := c.DiscoveryV1().EndpointSlices("default").List(c.ctx, metav1.ListOptions{LabelSelector: "kubernetes.io/service-name=web"})
		var zones []string
		for _, s := range list.Items {
			for _, e := range s.Endpoints {
				if e.Hints != nil && len(e.Hints.ForZones) == 1 {
					zones = append(zones, e.Hints.ForZones[0].Name)
				}
			}
		}
		slices.Sort(zones)
		return err == nil && slices.Equal(zones, []string{"a", "b"}), list.Items
	})
}
