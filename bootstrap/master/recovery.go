package master

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/storage"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	kitInterval = time.Minute
	kitTimeout  = 10 * time.Second
	// maxKitFileBytes bounds Config.RecoveryFiles, so that a kit fits into one value of the store.
	maxKitFileBytes = 512 << 10
)

// kitWriter keeps this master's recovery kit in the store.
type kitWriter struct {
	kv storage.KV

	mu    sync.Mutex // serializes the writes, and guards saved
	saved *recovery.Kit
}

func (m *master) keepRecoveryKit(ctx context.Context) error {
	if m.Backup != nil && !m.hasRecoveryKey() {
		m.Logger.Warn("the backups do not hold the cluster's keys: make a recovery key with `xebec rotate recovery-key`")
	}
	component.Loop{
		Name: "recovery kit", Logger: m.Logger, Sync: m.syncRecoveryKit, Resync: kitInterval,
		Backoff: wait.Backoff{First: time.Second, Max: kitInterval},
	}.Run(ctx)
	return nil
}

// syncRecoveryKit also reports a lost public key. The kit in the store would go stale, and after a
// rotation the backups could not be read.
func (m *master) syncRecoveryKit(ctx context.Context) error {
	if m.hasRecoveryKey() {
		return m.saveRecoveryKit(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, kitTimeout)
	defer cancel()
	if r, err := m.kitWriter.kv.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: []byte(recovery.Prefix + m.Name)}, Serializable: true}); err == nil && len(r.KVs) > 0 {
		return fmt.Errorf("%s is missing, so backups do not get new keys: copy it from another master, or run `xebec rotate recovery-key`", m.file("", certs.RecoveryFile))
	}
	return nil
}

func (c Config) hasRecoveryKey() bool {
	_, err := os.Stat(filepath.Join(c.CertDir, certs.RecoveryFile))
	return err == nil
}

// saveRecoveryKit writes the kit if it has changed.
func (m *master) saveRecoveryKit(ctx context.Context) error {
	if !m.hasRecoveryKey() {
		return nil
	}
	w := &m.kitWriter
	w.mu.Lock()
	defer w.mu.Unlock()
	kit, err := m.recoveryKit()
	if err != nil || reflect.DeepEqual(kit, w.saved) {
		return err
	}
	value, err := kit.Seal()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, kitTimeout)
	defer cancel()
	put := &kv.PutRequest{Key: []byte(recovery.Prefix + m.Name), Value: value}
	if _, err := w.kv.Txn(ctx, &kv.TxnRequest{Then: []kv.Op{{Put: put}}}); err != nil {
		w.saved = nil // The write may have taken effect.
		return fmt.Errorf("put the sealed keys into the store: %w", err)
	}
	w.saved = kit
	return nil
}

func (m *master) recoveryKit() (kit *recovery.Kit, err error) {
	kit = &recovery.Kit{
		Name: m.Name, PodRanges: m.podRanges(), ServiceRanges: m.serviceRanges(), ClusterDomain: m.certificateSpec().Domain(),
		Files: map[string][]byte{},
	}
	if kit.Secrets, err = certs.ReadSecrets(m.CertDir); err != nil {
		return nil, err
	}
	if kit.Host, err = host.ReadRecord(filepath.Dir(m.DataDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, peer := range m.members() {
		kit.Masters = append(kit.Masters, peer.Address)
	}
	room := int64(maxKitFileBytes)
	for _, name := range m.RecoveryFiles {
		// What is left out is named when a restored master does not find it.
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() && info.Size() <= room {
			if kit.Files[name], err = os.ReadFile(name); err != nil {
				return nil, err
			}
			room -= info.Size()
		}
	}
	return kit, nil
}
