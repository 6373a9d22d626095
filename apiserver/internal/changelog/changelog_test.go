package changelog

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/apiserver/storage/storagetest"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
)

const week = 7 * 24 * time.Hour

var shop = Stream{"shop", "services/specs"}

// fixture writes objects, and remembers what the log should have.
type fixture struct {
	*testing.T
	log     *Log
	written []item
}

func newFixture(t *testing.T, maxBytes int64) *fixture {
	f := &fixture{T: t, log: New(Config{KV: storagetest.New(t), Retention: week, MaxBytes: maxBytes, Logger: slog.New(slog.DiscardHandler)})}
	f.maintain()
	return f
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) maintain() {
	f.Helper()
	f.must(f.log.Archive(f.Context()))
	f.must(f.log.Trim(f.Context()))
}

func (f *fixture) write(s Stream, name string, size int) {
	value := make([]byte, size)
	rand.Read(value)
	i := item{Entry: Entry{Stream: s, Name: name, Verb: Update, Time: time.Now(), User: "admin"}}
	resp, err := f.log.KV.Txn(f.Context(), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: s.objectKey(name), Value: value, PrevKV: true}}, {Put: Record(i.Entry)}}})
	f.must(err)
	if i.Revision = resp.Revision; resp.Responses[0].Put.PrevKV != nil {
		i.image = resp.Responses[0].Put.PrevKV.Value
	}
	f.written = append(f.written, i)
}

// check verifies the package's guarantees. It counts the changes that are dropped or lack their image.
func (f *fixture) check() (lost map[string]int) {
	f.Helper()
	v, err := f.log.View(f.Context())
	f.must(err)
	found, gaps, lost := map[kv.Revision]item{}, map[string]kv.Revision{}, map[string]int{}
	f.must(v.Scan(f.Context(), &Filter{}, func(e Entry) error {
		if e.Verb == Gap {
			gaps[e.path()+e.Name] = max(gaps[e.path()+e.Name], e.Revision)
			return nil
		} else if _, twice := found[e.Revision]; twice {
			f.Errorf("%+v appears twice", e)
		}
		image, err := v.Before(f.Context(), e)
		found[e.Revision] = item{e, image}
		return err
	}))
	for _, want := range f.written {
		switch got, ok := found[want.Revision]; {
		case !ok && want.Revision > max(v.Dropped, gaps[want.path()], gaps[want.path()+want.Name]):
			f.Fatalf("%+v is missing without a gap", want.Entry)
		case !ok || got.image == nil && want.image != nil:
			lost[want.Name]++
		case got.Stream != want.Stream || got.Name != want.Name || got.User != want.User || got.Time.UnixMicro() != want.Time.UnixMicro() || !bytes.Equal(got.image, want.image):
			f.Fatalf("got %+v, want %+v, or the image differs", got.Entry, want.Entry)
		}
	}
	return lost
}

func (f *fixture) wantLost(want string) {
	f.Helper()
	if got := fmt.Sprint(f.check()); got != "map["+want+"]" {
		f.Errorf("lost %s, want %s", got, want)
	}
}

func (f *fixture) segments() []*segment {
	v, err := f.log.View(f.Context())
	f.must(err)
	all, err := v.segments(f.Context(), &Filter{})
	f.must(err)
	return all
}

func TestSeveralMastersKeepEveryChangeOnce(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		f := newFixture(t, 1<<30)
		masters := []*Log{f.log, New(f.log.Config), New(f.log.Config)}
		for range 6 {
			var running sync.WaitGroup
			for _, l := range masters {
				running.Go(func() { f.must(l.Archive(t.Context())); f.must(l.Trim(t.Context())) })
			}
			for i := range 150 {
				f.write([]Stream{shop, {"", "minions"}, {"other", "example.com/widgets"}}[i%3], fmt.Sprint("o", i%7), 50)
			}
			f.wantLost("")
			running.Wait()
		}
		f.maintain()
		f.must(f.log.KV.Compact(t.Context(), f.written[len(f.written)-1].Revision))
		if f.wantLost(""); len(f.segments()) > 15 {
			t.Errorf("900 changes take %d segments", len(f.segments()))
		}
	})
}

func TestBusyObjectsGiveWayFirst(t *testing.T) {
	for name, tc := range map[string]struct{ objects, size, writes int }{"small": {1, 2000, 100}, "large": {1, 100_000, 3}, "several": {10, 2000, 100}} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1<<20)
			for round := range 20 {
				f.write(shop, "quiet", 500)
				f.write(shop, fmt.Sprint("once", round), 500)
				f.write(Stream{"other", "secrets"}, "elsewhere", 500)
				for i := range tc.writes {
					f.write(shop, fmt.Sprint("busy", i%tc.objects), tc.size)
				}
				f.maintain()
			}
			if lost, size := f.check(), f.log.measure(f.segments()); len(lost) != tc.objects || lost["busy0"] == 0 || size > 1<<20 || size < 1<<19 {
				t.Errorf("%d bytes are left, and these were lost: %v", size, lost)
			}
		})
	}
}

func TestChurnCostsOnlyItsOwnStream(t *testing.T) {
	f := newFixture(t, 200<<10)
	f.write(shop, "quiet", 10)
	for i := range 2000 {
		f.write(Stream{"shop", "pods"}, fmt.Sprint("p", i), 10)
	}
	f.maintain()
	if lost := f.check(); lost["quiet"] > 0 || lost["p0"] == 0 || lost["p1999"] > 0 {
		t.Errorf("lost %v", lost)
	}
}

func TestManyNamespacesShortenTheLog(t *testing.T) {
	f := newFixture(t, 200<<10)
	for i := range 200 {
		f.write(Stream{fmt.Sprint("n", i), "pods"}, fmt.Sprint("p", i), 10)
	}
	f.maintain()
	if lost := f.check(); lost["p0"] == 0 || lost["p199"] > 0 || f.log.measure(f.segments()) > 200<<10 {
		t.Errorf("lost %v", lost)
	}
}

func TestExpiryAndSwitchingOff(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		f := newFixture(t, 1<<30)
		f.log.Retention = 7 * time.Minute
		for minute := range 9 {
			time.Sleep(time.Minute + time.Second)
			f.write(shop, fmt.Sprint("minute", minute), 10)
			f.maintain()
		}
		f.wantLost("minute0:1 minute1:1")
		f.log.Retention = -1
		f.must(f.log.Archive(t.Context()))
		f.log.Retention = week
		if f.maintain(); len(f.check()) != 9 {
			t.Error("changes have outlived the switch")
		}
	})
}

func TestWhatLosesImages(t *testing.T) {
	f := newFixture(t, 1<<30)
	f.write(shop, "compacted", 10)
	f.write(shop, "compacted", 10)
	f.must(f.log.KV.Compact(t.Context(), f.written[1].Revision))
	for range 3 {
		f.write(shop, "purged", 10)
		f.write(shop, "large", 1<<20)
		f.write(shop, "huge", maxSegmentValue)
		f.write(Stream{"a", "pods"}, "damaged", 10)
	}
	if n, err := f.log.Purge(t.Context(), &Filter{Names: map[string]bool{"purged": true}}); n != 2 || err != nil {
		t.Errorf("purged %d, %v", n, err)
	}
	_, err := f.log.KV.Txn(t.Context(), &kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: f.segments()[0].key, Value: []byte("k8s:enc:")}}}})
	f.must(err)
	f.write(Stream{"a", "pods"}, "later", 10)
	f.maintain()
	f.wantLost("compacted:1 damaged:3 huge:2 purged:2")
}

func FuzzSegment(f *testing.F) {
	c := newSegmentCodec()
	e := Entry{Stream: shop, Name: "web", Verb: Update, Time: time.Unix(1, 0)}
	put := c.encode([]item{{e, []byte("image")}}, &bytes.Buffer{})
	f.Add(string(put.Key[len(SegmentPrefix):]), put.Value)
	f.Add("", Record(e).Value)
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		if e, err := parseRecord(kv.KeyValue{Key: []byte(journalPrefix + key), Value: value}); err == nil && e.Verb > Gap {
			t.Errorf("%+v has no verb", e)
		}
		if s, ok := parseSegmentKey([]byte(SegmentPrefix + key)); ok {
			entries, _ := c.entries(s, value)
			for _, e := range entries {
				if image := e.imageIn(c.images(value)); image != nil && len(image) != e.size {
					t.Errorf("%+v has an image of %d bytes", e, len(image))
				}
			}
		}
	})
}
