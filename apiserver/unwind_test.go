package apiserver_test

import (
	"context"
	"errors"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/wait"
)

func TestIdleWatchHasLeftTheInnerFilters(t *testing.T) {
	events, err := apitest.Start(t).CoreV1().Pods("default").Watch(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer events.Stop()
	err = wait.Until(t.Context(), time.Minute, func(context.Context) error {
		var stacks strings.Builder
		if err := pprof.Lookup("goroutine").WriteTo(&stacks, 1); err != nil {
			return err
		}
		for stack := range strings.SplitSeq(stacks.String(), "\n\n") {
			if strings.Contains(stack, "(*stream).sendEvents") && !strings.Contains(stack, "(*Server).authorize") {
				return nil
			}
		}
		return errors.New("no watch waits outside the authorization filter")
	})
	if err != nil {
		t.Error(err)
	}
}
