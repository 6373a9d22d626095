package shelf

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const keys = 3000

func key(i int) []byte { return fmt.Appendf(nil, "%05d", i) }

// value is small for some keys and large for others.
func value(i int) []byte { return bytes.Repeat(key(i), i%300) }

// filled returns a database with the even keys in several tables.
func filled(t *testing.T) (*Shelf, *pebble.DB) {
	options := &pebble.Options{FS: vfs.NewMem(), FormatMajorVersion: pebble.FormatTableFormatV6}
	options.Levels[0].IndexBlockSize = 256 // so that it has two levels
	s := New("db", options)
	db, err := pebble.Open("db", options)
	must(t, err)
	t.Cleanup(func() {
		must(t, db.Close())
		s.Close()
	})
	for i := 0; i <= keys; i += 2 {
		must(t, db.Set(key(i), value(i), pebble.NoSync))
		if i%1000 == 0 {
			must(t, db.Compact(t.Context(), key(i), key(i+1), false))
		}
	}
	return s, db
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// count looks for keys in steps of stride, and returns how many were found. None may be wrong.
func count(t *testing.T, s *Shelf, db *pebble.DB, stride int) (found int) {
	c := s.Cursor(db)
	defer c.Close()
	for i := 0; i < keys+10; i += stride {
		if got, ok := c.Get(key(i), stride == 2); ok {
			if found++; i%2 == 1 || !bytes.Equal(got, value(i)) {
				t.Fatalf("key %d has %.20q", i, got)
			}
		}
	}
	return found
}

func TestFindsWhatTablesHave(t *testing.T) {
	s, db := filled(t)
	for stride, want := range map[int]int{1: 1501, 2: 1501, 15: 101, 100: 31} {
		if got := count(t, s, db, stride); got != want {
			t.Errorf("in steps of %d: found %d, want %d", stride, got, want)
		}
	}
}

func TestLetsGoOfDeletedTables(t *testing.T) { bubbletest.Run(t, letsGoOfDeletedTables) }

func letsGoOfDeletedTables(t *testing.T) {
	s, db := filled(t)
	count(t, s, db, 1)
	reading := s.Cursor(db)
	defer reading.Close()
	reading.Get(key(2), false)
	must(t, db.DeleteRange(key(0), key(keys+1), pebble.NoSync))
	must(t, db.Compact(t.Context(), key(0), key(keys+1), false))
	synctest.Wait() // Pebble deletes the files in the background
	if found := count(t, s, db, 1); found > 0 || len(s.open) > 0 {
		t.Errorf("%d keys are found, %d files open", found, len(s.open))
	}
	if got, _ := reading.Get(key(998), false); !bytes.Equal(got, value(998)) {
		t.Errorf("a cursor in a deleted table reads %.20q", got)
	}
}

func TestDamageIsLeftToTheDatabase(t *testing.T) {
	s, db := filled(t)
	names, err := s.fs.List(s.dir)
	must(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".sst") {
			file, err := s.fs.OpenReadWrite(s.fs.PathJoin(s.dir, name), vfs.WriteCategoryUnspecified)
			must(t, err)
			_, err = file.WriteAt([]byte("noise"), 20)
			must(t, err)
			must(t, file.Close())
		}
	}
	if found := count(t, s, db, 2); found > keys/2 || found < keys/4 {
		t.Errorf("found %d keys, want all but those of each table's first block", found)
	}
}
