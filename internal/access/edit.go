package access

import (
	"fmt"
	"os"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/sudo"
)

// EditKubeconfig changes a user's kubeconfig file. It creates a missing file, and deletes one that
// the change leaves empty.
func EditKubeconfig(path string, edit func(*api.Config)) error {
	k, err := clientcmd.LoadFromFile(path)
	if os.IsNotExist(err) {
		k, err = api.NewConfig(), nil
	}
	if err != nil {
		return fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	edit(k)
	if len(k.Clusters)+len(k.AuthInfos)+len(k.Contexts) == 0 {
		return os.Remove(path)
	}
	content, err := clientcmd.Write(*k)
	if err == nil {
		err = sudo.WriteFile(path, content)
	}
	if err != nil {
		return fmt.Errorf("update the kubeconfig %s: %w", path, err)
	}
	return nil
}
