package controllers

import (
	"context"
	"fmt"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

func TestRuntimeClassesFollowNodes(t *testing.T) {
	k := apitest.Start(t)
	const nodes, classes = "/api/v1/nodes", "/apis/node.k8s.io/v1/runtimeclasses"
	state := func(ctx context.Context) (string, error) {
		node, err := k.CoreV1().Nodes().Get(ctx, "a", metav1.GetOptions{})
		if err != nil {
			return "", err
		}
		text := fmt.Sprint(node.Labels)
		list, err := k.NodeV1().RuntimeClasses().List(ctx, metav1.ListOptions{})
		for _, c := range list.Items {
			text += " " + c.Name + "=" + c.Handler
			if c.Scheduling != nil {
				text += fmt.Sprint(c.Scheduling.NodeSelector)
			}
		}
		return text, err
	}
	report := func(handlers string) {
		send(t, k, "PATCH", nodes+"/a/status", `{"status":{"runtimeHandlers":[`+handlers+`]}}`)
	}
	const crun, kata = "runtime.xebec.io/crun:true", "runtime.xebec.io/kata:true"

	send(t, k, "POST", classes, `{"metadata":{"name":"kata"},"handler":"mine"}`)
	send(t, k, "POST", nodes, `{"metadata":{"name":"a","labels":{"runtime.xebec.io/kata":"true"}}}`)
	runSelected(t, k, Config{Selection: []string{"runtimeclass"}})
	report(`{"name":"crun"},{"name":"kata"},{"name":"runc"},{"name":"invented"}`)
	both := "map[" + crun + " " + kata + "] crun=crunmap[" + crun + "] kata=mine"
	shows(t, both, state)
	send(t, k, "DELETE", classes+"/crun", "{}")
	shows(t, both, state)

	send(t, k, "PATCH", classes+"/crun", `{"scheduling":null}`)
	report(`{"name":"crun"}`)
	shows(t, "map["+crun+"] crun=crun kata=mine", state)
	report(`{"name":"runc"}`)
	shows(t, "map[] crun=crun kata=mine", state)
}
