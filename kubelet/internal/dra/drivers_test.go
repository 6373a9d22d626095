package dra

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	api "k8s.io/kubelet/pkg/apis/dra/v1"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/wait"
)

func TestSlicesOfAbsentDriversAreDeleted(t *testing.T) {
	k := apitest.Start(t)
	slices := k.ResourceV1().ResourceSlices()
	for _, s := range [][2]string{{"here", "absent"}, {"here", "present"}, {"there", "absent"}} {
		_, err := slices.Create(t.Context(), &resourcev1.ResourceSlice{
			ObjectMeta: metav1.ObjectMeta{Name: s[0] + "-" + s[1]},
			Spec:       resourcev1.ResourceSliceSpec{NodeName: &s[0], Driver: s[1], Pool: resourcev1.ResourcePool{Name: s[0], ResourceSliceCount: 1}},
		}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
	remain := func(want string) {
		t.Helper()
		err := wait.Until(t.Context(), time.Minute, func(ctx context.Context) error {
			list, err := slices.List(ctx, metav1.ListOptions{})
			if err != nil {
				return err
			}
			got := ""
			for _, s := range list.Items {
				got += s.Name + " "
			}
			if got != want {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	m, err := New(Config{Client: k, NodeName: "here", PodsDir: t.TempDir(), WipeDelay: 200 * time.Millisecond, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	registered, deregister := context.WithCancel(t.Context())
	defer deregister()
	if err := m.Register(registered, &registration.PluginInfo{Name: "absent", SupportedVersions: []string{"v1alpha4.DRAPlugin"}}); err == nil {
		t.Error("a driver with an unknown service was accepted")
	}
	if err := m.Register(registered, &registration.PluginInfo{Name: "present", SupportedVersions: []string{api.DRAPluginService}}); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { m.Run(t.Context()) })
	// A driver that keeps restarting must not postpone the others' deadlines.
	running.Go(func() {
		for wait.For(t.Context(), 10*time.Millisecond) {
			briefly, leave := context.WithCancel(t.Context())
			if err := m.Register(briefly, &registration.PluginInfo{Name: "flapping", SupportedVersions: []string{"v1beta1.DRAPlugin"}}); err != nil {
				t.Error(err)
			}
			leave()
		}
	})
	remain("here-present there-absent ")
	deregister()
	remain("there-absent ")
}
