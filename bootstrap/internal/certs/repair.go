package certs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/pki"
)

// Repair issues those of the master's certificates that cannot be loaded with their key and are not
// in skip. It returns their names.
func (m Master) Repair(dir string, skip []string, now time.Time) ([]string, error) {
	return repair(slices.DeleteFunc(m.leaves(), func(l leaf) bool { return slices.Contains(skip, l.name) }), dir, m.Lifetime, now)
}

// RepairAdmin is [Master.Repair] for the administrator's certificates.
func RepairAdmin(dir string, now time.Time) ([]string, error) {
	return repair(adminLeaves(), dir, 0, now)
}

// Damaged reports whether one of the node's certificates cannot be loaded with its key.
func (n Node) Damaged(dir string) bool { return len(damaged(n.leaves(), dir)) > 0 }

// CheckKey returns an error if the node has lost the key by which the masters know it.
func (n Node) CheckKey(dir string) error {
	if _, err := pki.ReadKey(dir, Kubelet); err != nil {
		return fmt.Errorf("%w; the cluster knows this node only by that key: restore the file, "+
			"or run `xebec remove %s` on a master and then `xebec join` here", err, n.Name)
	}
	return nil
}

func repair(leaves []leaf, dir string, lifetime time.Duration, now time.Time) (repaired []string, failed error) {
	for _, l := range damaged(leaves, dir) {
		if err := locked(dir, func() error { return ensure([]leaf{l}, dir, dir, lifetime, now) }); err != nil {
			failed = errors.Join(failed, err)
		} else {
			repaired = append(repaired, l.name)
		}
	}
	return repaired, failed
}

func damaged(leaves []leaf, dir string) []leaf {
	return slices.DeleteFunc(leaves, func(l leaf) bool {
		_, err := pki.ReadTLS(dir, l.name)
		return err == nil
	})
}
