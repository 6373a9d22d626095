package dbfile

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/xebec-io/xebec/api/kv"
)

func TestOpenNamesTheDamage(t *testing.T) {
	// Pages 9 and 11 are leaves of the keys. Each has an overflow page.
	const freelist, root, leaf, branch = 2 * pageBytes, rootPage * pageBytes, 9 * pageBytes, 13 * pageBytes
	intact, _ := samples(t)
	for _, tc := range []struct {
		offset int
		value  uint32
		want   string
	}{
		{freelist + 10, 1000, "page 2 is not a valid freelist"},
		{freelist + 12, 1 << 30, "page 2 has an invalid header"},
		{root + headerBytes, 0, `"alarm" is not a bucket`},
		{root + headerBytes + 12, 8, "page 3: a bucket has no root"},
		{branch + 10, 0, "page 13: not a valid branch or leaf"},
		{branch + 10, 1, "page 11: unreachable unfreed"},
		{branch + headerBytes + 8, 13, "page 13 is used twice"},
		{branch + headerBytes + 8, 1000, "page 1000 is out of range"},
		{branch + headerBytes + 8, 11, "page 11: key 2 is out of order"},
		{leaf + headerBytes + 12, 1 << 30, "page 9: element 0 is out of bounds"},
	} {
		path, file := filepath.Join(t.TempDir(), "db"), slices.Clone(intact)
		native.PutUint32(file[tc.offset:], tc.value)
		must(t, os.WriteFile(path, file, 0o600))
		if _, err := Open(path); err == nil || !strings.HasSuffix(err.Error(), tc.want) {
			t.Errorf("error %v, want %q", err, tc.want)
		}
	}
}

// The check of the pages accepts what bbolt leaves after any mix of writes and deletions.
func TestOpenAcceptsWhatBboltWrites(t *testing.T) {
	for _, options := range []bbolt.Options{{PageSize: pageBytes, NoFreelistSync: true}, {PageSize: 1 << 10}, {PageSize: 64 << 10}} {
		options.NoSync, options.NoGrowSync = true, true
		path, random := filepath.Join(t.TempDir(), "db"), rand.New(rand.NewPCG(1, 2))
		for round := range 12 {
			db, err := bbolt.Open(path, 0o600, &options)
			must(t, err)
			must(t, errors.Join(db.Update(func(tx *bbolt.Tx) error {
				b, err := tx.CreateBucketIfNotExists(bucketKey)
				for i := 0; i < round*100 && err == nil; i++ {
					if key := revisionKey(nil, kv.Revision(random.IntN(500)), 0, false); round%3 == 2 {
						err = b.Delete(key)
					} else {
						err = b.Put(key, make([]byte, 1<<random.IntN(14)-1))
					}
				}
				return err
			}), db.Close()))
			f, err := Open(path)
			must(t, err)
			must(t, f.Close())
		}
	}
}
