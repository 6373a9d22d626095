package conformance

import (
	"github.com/xebec-io/xebec/api/kv"
)

// A key's revisions and version, through two generations.
func versions(c *checker) {
	first := c.put("a", "1")
	second := c.put("a", "2")
	if second != first+1 {
		c.Errorf("revisions %d and %d do not follow each other", first, second)
	}
	key := kv.Span{Key: c.key("a")}
	want := kv.KeyValue{Key: c.key("a"), Value: []byte("2"), CreateRevision: first, ModRevision: second, Version: 2}
	got := c.get(kv.RangeRequest{Span: key})
	c.equal("after two puts", got, &kv.RangeResponse{Revision: second, KVs: []kv.KeyValue{want}, Count: 1})

	deleted := c.txn(&kv.TxnRequest{Then: []kv.Op{{Delete: &kv.DeleteRequest{Span: key, PrevKV: true}}}})
	c.equal("deletion", deleted.Responses[0].Delete, &kv.DeleteResponse{Deleted: 1, PrevKVs: []kv.KeyValue{want}})
	if n := len(c.get(kv.RangeRequest{Span: key}).KVs); n != 0 {
		c.Errorf("%d keys after the deletion", n)
	}
	if again := c.delete("a"); again != deleted.Revision {
		c.Errorf("deleting nothing made revision %d of %d", again, deleted.Revision)
	}
	third := c.put("a", "3")
	c.equal("in its second life", c.get(kv.RangeRequest{Span: key}).KVs,
		[]kv.KeyValue{{Key: c.key("a"), Value: []byte("3"), CreateRevision: third, ModRevision: third, Version: 1}})
}

func ranges(c *checker) {
	for _, name := range []string{"b", "a", "d", "c", "e"} {
		c.put(name, "v"+name)
	}
	span := kv.Span{Key: c.key("b"), End: c.key("e")}

	all := c.get(kv.RangeRequest{Span: span})
	c.equal("names", c.names(all.KVs), []string{"b", "c", "d"})

	page := c.get(kv.RangeRequest{Span: span, Limit: 2})
	c.equal("page", c.names(page.KVs), []string{"b", "c"})
	if !page.More || page.Count != 3 {
		c.Errorf("page: more %v, count %d", page.More, page.Count)
	}
	if whole := c.get(kv.RangeRequest{Span: span, Limit: 3}); whole.More {
		c.Error("a page that holds everything says that there is more")
	}
	count := c.get(kv.RangeRequest{Span: span, CountOnly: true})
	if count.Count != 3 || len(count.KVs) != 0 {
		c.Errorf("count only: count %d with %d keys", count.Count, len(count.KVs))
	}
	for _, v := range c.get(kv.RangeRequest{Span: span, KeysOnly: true}).KVs {
		if len(v.Value) != 0 || v.ModRevision == 0 {
			c.Errorf("keys only: %+v", v)
		}
	}
	middle := all.KVs[1].ModRevision
	c.equal("changed lately", c.names(c.get(kv.RangeRequest{Span: span, MinModRevision: middle}).KVs), []string{"c"})
	c.equal("made early", c.names(c.get(kv.RangeRequest{Span: span, MaxCreateRevision: middle - 1}).KVs), []string{"b", "d"})
}

func orders(c *checker) {
	c.put("a", "3")
	c.put("b", "1")
	c.put("c", "2")
	c.put("a", "3") // changed last, and most often
	for _, tc := range []struct {
		name   string
		target kv.SortTarget
		order  kv.SortOrder
		want   []string
	}{
		{"keys down", kv.SortByKey, kv.SortDescend, []string{"c", "b", "a"}},
		{"values up", kv.SortByValue, kv.SortAscend, []string{"b", "c", "a"}},
		{"values without a direction", kv.SortByValue, kv.SortNone, []string{"b", "c", "a"}},
		{"versions down", kv.SortByVersion, kv.SortDescend, []string{"a", "b", "c"}},
		{"creations down", kv.SortByCreate, kv.SortDescend, []string{"c", "b", "a"}},
		{"changes up", kv.SortByMod, kv.SortAscend, []string{"b", "c", "a"}},
	} {
		got := c.get(kv.RangeRequest{Span: c.all(), SortTarget: tc.target, SortOrder: tc.order})
		c.equal(tc.name, c.names(got.KVs), tc.want)
		limited := c.get(kv.RangeRequest{Span: c.all(), SortTarget: tc.target, SortOrder: tc.order, Limit: 1})
		c.equal(tc.name+", the first", c.names(limited.KVs), tc.want[:1])
	}
}

func past(c *checker) {
	first := c.put("a", "1")
	second := c.put("b", "2")
	third := c.delete("a")
	for revision, want := range map[kv.Revision][]string{first: {"a"}, second: {"a", "b"}, third: {"b"}} {
		got := c.get(kv.RangeRequest{Span: c.all(), Revision: revision})
		c.equal("names", c.names(got.KVs), want)
		if got.Revision < third {
			c.Errorf("a range of revision %d says that the store is at %d", revision, got.Revision)
		}
	}
	_, err := c.kv.Range(c.ctx, &kv.RangeRequest{Span: c.all(), Revision: third + 1_000_000})
	c.refused("the future", err, kv.ErrFutureRevision)
}

func comparisons(c *checker) {
	created := c.put("a", "m")
	changed := c.put("a", "n")
	key, missing := kv.Span{Key: c.key("a")}, kv.Span{Key: c.key("missing")}
	for _, tc := range []struct {
		name string
		kv.Compare
		want bool
	}{
		{"version", kv.Compare{Span: key, Target: kv.CompareVersion, Number: 2}, true},
		{"creation", kv.Compare{Span: key, Target: kv.CompareCreate, Number: int64(created)}, true},
		{"older than its change", kv.Compare{Span: key, Target: kv.CompareMod, Result: kv.Less, Number: int64(changed)}, false},
		{"changed after its creation", kv.Compare{Span: key, Target: kv.CompareMod, Result: kv.Greater, Number: int64(created)}, true},
		{"value", kv.Compare{Span: key, Target: kv.CompareValue, Value: []byte("n")}, true},
		{"greater value", kv.Compare{Span: key, Target: kv.CompareValue, Result: kv.Greater, Value: []byte("m")}, true},
		{"another value", kv.Compare{Span: key, Target: kv.CompareValue, Result: kv.NotEqual, Value: []byte("n")}, false},
		{"no lease", kv.Compare{Span: key, Target: kv.CompareLease, Number: 0}, true},
		{"a missing key has version 0", kv.Compare{Span: missing, Target: kv.CompareVersion, Number: 0}, true},
		{"a missing key has no value", kv.Compare{Span: missing, Target: kv.CompareValue, Result: kv.NotEqual, Value: []byte("x")}, false},
		{"every key of a span", kv.Compare{Span: c.all(), Target: kv.CompareVersion, Result: kv.Greater, Number: 1}, true},
	} {
		if got := c.txn(&kv.TxnRequest{If: []kv.Compare{tc.Compare}}).Succeeded; got != tc.want {
			c.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

// A transaction has one revision and may contain nested ones. Its reads see its writes. All its
// comparisons, including nested ones, are evaluated before the first write.
func transactions(c *checker) {
	before := c.put("a", "1")
	span := kv.Span{Key: c.key("a")}
	r := c.txn(&kv.TxnRequest{
		If: []kv.Compare{{Span: span, Target: kv.CompareMod, Number: int64(before)}},
		Then: []kv.Op{
			{Put: &kv.PutRequest{Key: c.key("a"), Value: []byte("2"), PrevKV: true}},
			{Range: &kv.RangeRequest{Span: span}},
			{Txn: &kv.TxnRequest{
				If:   []kv.Compare{{Span: span, Target: kv.CompareValue, Value: []byte("1")}},
				Then: []kv.Op{c.putOp("b", "nested")},
				Else: []kv.Op{c.putOp("c", "wrong branch")},
			}},
		},
		Else: []kv.Op{c.putOp("d", "wrong branch")},
	})
	if !r.Succeeded || r.Revision != before+1 {
		c.Fatalf("succeeded %v at revision %d after %d", r.Succeeded, r.Revision, before)
	}
	if old := r.Responses[0].Put.PrevKV; old == nil || string(old.Value) != "1" {
		c.Errorf("replaced %+v", old)
	}
	if seen := r.Responses[1].Range.KVs; len(seen) != 1 || string(seen[0].Value) != "2" || seen[0].ModRevision != r.Revision {
		c.Errorf("read %+v after the write", seen)
	}
	got := c.get(kv.RangeRequest{Span: c.all()})
	c.equal("names", c.names(got.KVs), []string{"a", "b"})
	for _, v := range got.KVs {
		if v.ModRevision != r.Revision {
			c.Errorf("%s changed at %d, not at %d", v.Key, v.ModRevision, r.Revision)
		}
	}

	kept := c.txn(&kv.TxnRequest{Then: []kv.Op{{Put: &kv.PutRequest{Key: c.key("a"), IgnoreValue: true}}}})
	if v := c.get(kv.RangeRequest{Span: span}).KVs[0]; string(v.Value) != "2" || v.ModRevision != kept.Revision {
		c.Errorf("a put without a value left %+v", v)
	}
	read := c.txn(&kv.TxnRequest{Then: []kv.Op{{Range: &kv.RangeRequest{Span: span}}}})
	if read.Revision != kept.Revision {
		c.Errorf("reading moved the revision from %d to %d", kept.Revision, read.Revision)
	}
}

// A transaction that is refused has done nothing.
func refusedTransactions(c *checker) {
	for _, tc := range []struct {
		name string
		op   kv.Op
		want error
	}{
		{"a value to keep", kv.Op{Put: &kv.PutRequest{Key: c.key("missing"), IgnoreValue: true}}, kv.ErrKeyNotFound},
		{"a lease", kv.Op{Put: &kv.PutRequest{Key: c.key("b"), Lease: 12345}}, kv.ErrLeaseNotFound},
		{"the future", kv.Op{Range: &kv.RangeRequest{Span: c.all(), Revision: 1 << 40}}, kv.ErrFutureRevision},
	} {
		_, err := c.kv.Txn(c.ctx, &kv.TxnRequest{Then: []kv.Op{c.putOp("a", "1"), tc.op}})
		c.refused(tc.name, err, tc.want)
	}
	if names := c.names(c.get(kv.RangeRequest{Span: c.all()}).KVs); len(names) != 0 {
		c.Errorf("refused transactions left %v", names)
	}
}
