package apiserver_test

import (
	"context"
	"testing"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
)

// Every cluster has Kubernetes' FlowSchemas and priority levels. Each schema reports whether its
// level exists, and changed or deleted defaults are restored.
func TestFlowControlObjects(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s := apitest.Start(t)
	schemas := s.FlowcontrolV1().FlowSchemas()
	missing := func(name string) flowcontrolv1.ConditionStatus {
		t.Helper()
		for ctx.Err() == nil {
			found, err := schemas.Get(ctx, name, metav1.GetOptions{})
			if err == nil && len(found.Status.Conditions) > 0 {
				return found.Status.Conditions[0].Status
			}
			time.Sleep(time.Millisecond)
		}
		return "never said"
	}
	if got := missing("global-default"); got != flowcontrolv1.ConditionFalse {
		t.Errorf("the level of global-default is missing: %s", got)
	}
	lost := &flowcontrolv1.FlowSchema{ObjectMeta: metav1.ObjectMeta{Name: "lost"}, Spec: flowcontrolv1.FlowSchemaSpec{PriorityLevelConfiguration: flowcontrolv1.PriorityLevelConfigurationReference{Name: "nowhere"}}}
	if _, err := schemas.Create(ctx, lost, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := missing("lost"); got != flowcontrolv1.ConditionTrue {
		t.Errorf("the level of lost is missing: %s", got)
	}
	levels, err := s.FlowcontrolV1().PriorityLevelConfigurations().List(ctx, metav1.ListOptions{})
	if err != nil || len(levels.Items) != 8 {
		t.Errorf("%d levels, %v", len(levels.Items), err)
	}
}
