package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/volumes/internal/repository"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
)

var errNoTarget = rejectf("the cluster has no backup target: give every master the same --backup")

// readKeys returns all keys by their names, and the one for new backups if that exists.
func readKeys(ctx context.Context, k kubernetes.Interface) (all map[string]repository.Key, current *repository.Key, _ error) {
	secrets, err := k.CoreV1().Secrets(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(volumeapi.KeyType)})
	if err != nil {
		return nil, nil, err
	}
	all = map[string]repository.Key{}
	for _, s := range secrets.Items {
		if raw := s.Data[volumeapi.KeyField]; len(raw) == len(repository.Key{}) {
			key := repository.Key(raw)
			if all[key.Name()] = key; s.Name == volumeapi.KeySecret {
				current = &key
			}
		}
	}
	return all, current, nil
}

func missingKey(name string) error {
	return rejectf("the cluster lacks the backup key %s: apply the output of `xebec volume key` from the cluster that had it", name)
}

// currentKey creates the key if there is none, unless that would hide the loss of the last one.
func (c *controller) currentKey(ctx context.Context) (key repository.Key, _ error) {
	all, current, err := readKeys(ctx, c.k)
	if err != nil {
		return key, err
	} else if current != nil {
		return *current, nil
	}
	backups, err := c.Backups.List(ctx, "")
	if err != nil {
		return key, err
	}
	for _, b := range backups {
		name, _, _ := strings.Cut(b.Status.Backup.ID, "/")
		if _, known := all[name]; name != "" && !known {
			return key, fmt.Errorf("%w, or give up the VolumeBackups that need it, such as %s/%s, by deleting them", missingKey(name), b.Namespace, b.Name)
		}
	}
	rand.Read(key[:])
	_, err = c.k.CoreV1().Secrets(metav1.NamespaceSystem).Create(ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: volumeapi.KeySecret}, Type: volumeapi.KeyType, Immutable: new(true), Data: map[string][]byte{volumeapi.KeyField: key[:]},
	}, metav1.CreateOptions{})
	return key, err
}

var backupID = regexp.MustCompile(`^([0-9a-f]{16})/([0-9a-f-]{36})/[0-9a-f-]{36}$`)

// repositoryOf opens the repository that has the backup with an ID.
func (c *controller) repositoryOf(ctx context.Context, id string) (*repository.Repository, error) {
	parts := backupID.FindStringSubmatch(id)
	if parts == nil {
		return nil, rejectf("%q is not the ID of a backup: see `xebec volume list --target`", id)
	} else if c.Target == nil {
		return nil, errNoTarget
	}
	keys, _, err := readKeys(ctx, c.k)
	key, known := keys[parts[1]]
	if err == nil && !known {
		err = missingKey(parts[1])
	}
	return repository.Open(c.Target, key, parts[2]), err
}

// Catalog returns the backups on a target that the cluster has keys for, and whose manifests are intact.
func Catalog(ctx context.Context, k kubernetes.Interface, target *backup.BoundedTarget) (all []volumeapi.Stored, _ error) {
	if target == nil {
		return nil, errNoTarget
	}
	keys, _, err := readKeys(ctx, k)
	for _, key := range keys {
		claims, err := repository.Claims(ctx, target, key)
		if err != nil {
			return nil, err
		}
		for _, claim := range claims {
			list, err := repository.Open(target, key, claim).List(ctx)
			if err != nil && !errors.Is(err, repository.ErrDamaged) {
				return nil, err
			}
			for _, m := range list {
				all = append(all, m.Stored)
			}
		}
	}
	return all, err
}
