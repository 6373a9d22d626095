package access

import (
	"fmt"
	"os"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/linux/sudo"
)

// EditKubeconfig changes a user's kubeconfig file. It creates a missing file, and deletes one that
// the change leaves empty. It holds the lock under which a master renews the file's certificate,
// which does not exclude kubectl.
func EditKubeconfig(path string, edit func(*api.Config)) error {
	// No master renews a file whose directory is missing or cannot be locked.
	if _, unlock, err := disk.LockFile(path); err == nil {
		defer unlock()
	}
	k, err := clientcmd.LoadFromFile(path)
	if os.IsNotExist(err) {
		k, err = api.NewConfig(), nil
	}
	if err != nil {
		return fmt.Errorf("kubeconfig %s: %w", path, err)
	}
	edit(k)
	// Deleting a link would leave the credentials in its target.
	if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() && len(k.Clusters)+len(k.AuthInfos)+len(k.Contexts) == 0 {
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

// WriteAdminConfig replaces the administrator's kubeconfig in a state directory, under the same lock.
func WriteAdminConfig(dir string, k *api.Config) error {
	content, err := clientcmd.Write(*k)
	if err != nil {
		return err
	}
	target, unlock, err := disk.LockFile(AdminConfig(dir))
	if err != nil {
		return err
	}
	defer unlock()
	return disk.ReplaceFile(target, content, 0o600)
}
