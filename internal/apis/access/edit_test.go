package access

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"
)

func TestEditsThroughALinkAreNotLost(t *testing.T) {
	file, link := filepath.Join(t.TempDir(), "config"), filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Symlink(file, link)); err != nil {
		t.Fatal(err)
	}
	edit := func(path string, change func(*api.Config)) {
		if err := EditKubeconfig(path, change); err != nil {
			t.Error(err)
		}
	}
	hasUsers := func(want int) {
		t.Helper()
		if k, err := clientcmd.LoadFromFile(file); err != nil || len(k.AuthInfos) != want {
			t.Fatalf("want %d users, got %v, %v", want, k, err)
		}
	}
	var editors sync.WaitGroup
	for i, path := range slices.Repeat([]string{file, link}, 8) {
		editors.Go(func() { edit(path, func(k *api.Config) { k.AuthInfos[fmt.Sprint(i)] = api.NewAuthInfo() }) })
	}
	editors.Wait()
	hasUsers(16)
	edit(link, func(k *api.Config) { clear(k.AuthInfos) })
	hasUsers(0)
}
