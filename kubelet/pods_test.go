package kubelet

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func TestPodWithOnlyLogsIsFound(t *testing.T) {
	k := &Kubelet{Config: Config{RootDir: t.TempDir(), LogDir: t.TempDir()}}
	logged := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web", UID: "bc7c04fd-6be5-45f4-84e2-bacf9850321d"}}
	for _, dir := range []string{k.podDir("other"), k.podLogDir(logged), filepath.Join(k.LogDir, "lost+found"), filepath.Join(k.LogDir, "a_b_..")} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := k.podsWithFiles(); err != nil || !slices.Equal(got, []types.UID{"other", logged.UID}) {
		t.Errorf("podsWithFiles = %v, %v", got, err)
	}
}
