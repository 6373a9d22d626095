package store

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/store/command"
)

// TestTranscripts runs the files in testdata, each on a new store. Rewrite them with -rewrite and
// review the diff.
//
//	apply                      one raft entry; each line is a command, see parseCommand
//	get KEY [END] [rev=N] [limit=N] [count] [keys]
//	watch NAME KEY [END] [start=N] [prev]     open a watcher
//	poll NAME                  the watcher's events so far
//	leases                     the table of leases
//	disk                       the history on disk, after the sweeper is done
//	restart                    close and open the store
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		fs := vfs.NewMem()
		p := &player{fixture: open(t, fs), watchers: map[string]*Watcher{}}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "restart" {
				if err := p.Close(); err != nil {
					t.Fatal(err)
				}
				p.fixture = open(t, fs)
				return ""
			}
			return p.play(t, d)
		})
	})
}

type player struct {
	*fixture
	watchers map[string]*Watcher
}

func (p *player) play(t *testing.T, d *datadriven.TestData) string {
	var out strings.Builder
	switch d.Cmd {
	case "apply":
		var commands []command.Command
		for line := range strings.Lines(d.Input) {
			commands = append(commands, parseCommand(t, strings.Fields(line)))
		}
		for _, r := range p.apply(commands...) {
			fmt.Fprintf(&out, "%d: %s\n", r.Revision, describe(&r))
		}
	case "get":
		q := &kv.RangeRequest{Span: span(d), CountOnly: d.HasArg("count"), KeysOnly: d.HasArg("keys")}
		d.MaybeScanArgs(t, "limit", &q.Limit)
		q.Revision = revision(t, d, "rev")
		r, err := p.Range(q)
		if err != nil {
			return err.Error() + "\n"
		}
		out.WriteString(describeRange(r) + "\n")
	case "watch":
		q := kv.WatchRequest{PrevKV: d.HasArg("prev"), Start: revision(t, d, "start")}
		name := d.CmdArgs[0].Key
		d.CmdArgs = d.CmdArgs[1:]
		q.Span = span(d)
		w, err := p.Watch(q, func() { t.Logf("%s is ready", name) })
		if err != nil {
			return err.Error() + "\n"
		}
		p.watchers[name] = w
	case "poll":
		for {
			r, more, err := p.watchers[d.CmdArgs[0].Key].Poll()
			if err != nil {
				return err.Error() + "\n"
			}
			for _, e := range r.Events {
				out.WriteString(describeEvent(&e) + "\n")
			}
			if !more {
				fmt.Fprintf(&out, "up to %d\n", r.Revision)
				break
			}
		}
	case "leases":
		for _, l := range p.Leases() {
			l, _ = p.Lease(l.ID)
			fmt.Fprintf(&out, "%d: %ds, %ds left, keys %q\n", l.ID, l.TTL, l.Remaining, l.Keys)
		}
	case "disk":
		p.sweeper.wait(context.Background())
		var err error
		for key, value := range scan(p.writer.db, prefixHistory, &err) {
			r, err := parseRecord(key, value)
			if err != nil {
				t.Fatal(err)
			}
			what := "delete " + string(r.key)
			if !r.deleted() {
				what = fmt.Sprintf("%s=%s", r.key, r.value)
			}
			if r.replaced.Main > 0 {
				what += fmt.Sprintf(" in place of %d/%d", r.replaced.Main, r.replaced.Sub)
			}
			fmt.Fprintf(&out, "%d/%d: %s\n", r.Main, r.Sub, what)
		}
		if err != nil {
			t.Fatal(err)
		}
	default:
		t.Fatalf("%s: unknown command %s", d.Pos, d.Cmd)
	}
	return out.String()
}

// span takes the arguments without a value that are no options: a key, and perhaps an end.
func span(d *datadriven.TestData) (s kv.Span) {
	for _, a := range d.CmdArgs {
		switch {
		case len(a.Vals) > 0 || a.Key == "count" || a.Key == "keys" || a.Key == "prev":
		case s.Key == nil:
			s.Key = []byte(a.Key)
		default:
			s.End = []byte(a.Key)
		}
	}
	return s
}

func revision(t *testing.T, d *datadriven.TestData, name string) kv.Revision {
	var n int64
	d.MaybeScanArgs(t, name, &n)
	return kv.Revision(n)
}

// parseCommand understands
//
//	put KEY VALUE [LEASE] | delete KEY [END] | get KEY [END]
//	txn OP ; OP ...                    several operations at one revision
//	if KEY mod|version|create|lease N then OP ; OP else OP ; OP
//	compact REVISION | grant LEASE TTL | revoke LEASE | checkpoint LEASE REMAINING
func parseCommand(t *testing.T, words []string) command.Command {
	t.Helper()
	number := func(i int) int64 {
		n, err := strconv.ParseInt(words[i], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	switch words[0] {
	case "compact":
		return compact(kv.Revision(number(1)))
	case "grant":
		return command.Command{LeaseGrant: &command.LeaseGrant{ID: kv.LeaseID(number(1)), TTL: number(2)}}
	case "revoke":
		return command.Command{LeaseRevoke: new(kv.LeaseID(number(1)))}
	case "checkpoint":
		return command.Command{LeaseCheckpoint: []command.LeaseCheckpoint{{ID: kv.LeaseID(number(1)), Remaining: number(2)}}}
	case "txn":
		return txn(parseOps(t, words[1:])...)
	case "if":
		target := map[string]kv.CompareTarget{"version": kv.CompareVersion, "create": kv.CompareCreate, "mod": kv.CompareMod, "lease": kv.CompareLease}
		c := kv.Compare{Span: kv.Span{Key: []byte(words[1])}, Target: target[words[2]], Number: number(3)}
		then, otherwise, _ := strings.Cut(strings.Join(words[5:], " "), " else ")
		return command.Command{Txn: &kv.TxnRequest{
			If: []kv.Compare{c}, Then: parseOps(t, strings.Fields(then)), Else: parseOps(t, strings.Fields(otherwise)),
		}}
	default:
		return txn(parseOps(t, words)...)
	}
}

func parseOps(t *testing.T, words []string) (ops []kv.Op) {
	t.Helper()
	for part := range strings.SplitSeq(strings.Join(words, " "), ";") {
		w := strings.Fields(part)
		if len(w) == 0 {
			continue
		}
		s := kv.Span{Key: []byte(w[1])}
		if len(w) > 2 {
			s.End = []byte(w[2])
		}
		switch w[0] {
		case "put":
			p := &kv.PutRequest{Key: s.Key, Value: s.End, PrevKV: true}
			if len(w) > 3 {
				id, err := strconv.ParseInt(w[3], 10, 64)
				if err != nil {
					t.Fatal(err)
				}
				p.Lease = kv.LeaseID(id)
			}
			ops = append(ops, kv.Op{Put: p})
		case "delete":
			ops = append(ops, kv.Op{Delete: &kv.DeleteRequest{Span: s}})
		case "get":
			ops = append(ops, kv.Op{Range: &kv.RangeRequest{Span: s}})
		default:
			t.Fatalf("unknown operation %q", part)
		}
	}
	return ops
}

func describe(r *Result) string {
	switch {
	case r.Err != nil:
		return "refused: " + r.Err.Error()
	case r.Txn != nil:
		var answers []string
		for _, a := range r.Txn.Responses {
			switch {
			case a.Put != nil && a.Put.PrevKV != nil:
				answers = append(answers, "put in place of "+describeKV(a.Put.PrevKV))
			case a.Put != nil:
				answers = append(answers, "put")
			case a.Delete != nil:
				answers = append(answers, fmt.Sprint("deleted ", a.Delete.Deleted))
			case a.Range != nil:
				answers = append(answers, describeRange(a.Range))
			}
		}
		return strings.Join(answers, "; ")
	}
	return "done"
}

func describeRange(r *kv.RangeResponse) string {
	out := fmt.Sprint("count ", r.Count)
	for i := range r.KVs {
		out += ", " + describeKV(&r.KVs[i])
	}
	if r.More {
		out += ", more"
	}
	return out
}

func describeKV(k *kv.KeyValue) string {
	return fmt.Sprintf("%s=%s (created %d, modified %d, version %d)", k.Key, k.Value, k.CreateRevision, k.ModRevision, k.Version)
}

func describeEvent(e *kv.Event) string {
	out := fmt.Sprintf("%d: ", e.KV.ModRevision)
	if e.Type == kv.EventDelete {
		out += "delete " + string(e.KV.Key)
	} else {
		out += "put " + describeKV(&e.KV)
	}
	if e.PrevKV != nil {
		out += " in place of " + string(e.PrevKV.Value)
	}
	return out
}
