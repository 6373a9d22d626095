package snapshotcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/dbfile"
	"github.com/xebec-io/xebec/internal/input"
)

// Restore creates a member's data directory from a snapshot file or from an archive.
type Restore struct {
	Member        etcd.Restore // the new member; its Path is the snapshot file, if any
	MarkCompacted bool         // etcdutl's flag; Member.Skip always compacts

	From     Archives
	Revision int64  // 0: the newest
	Time     string // a time, or a duration before now; empty: the newest
}

// Run restores and writes what it has restored.
func (r Restore) Run(ctx context.Context, w io.Writer) error {
	if err := r.validate(); err != nil {
		return err
	}
	if r.From.Target != "" {
		return r.fromArchive(ctx, w)
	}
	revision, err := r.Member.Run()
	if err != nil {
		return err
	}
	fmt.Fprintf(w, "restored %s, which has revision %d, to %s\n", r.Member.Path, revision, r.Member.DataDir)
	if info, err := os.Stat(r.Member.Path); err == nil && !r.Member.SkipHashCheck && !dbfile.HasHash(info.Size()) {
		fmt.Fprintln(w, "warning: the file ends without a SHA-256, so its values were not verified; that is normal only for a copy from etcd's data directory")
	}
	return nil
}

func (r Restore) validate() error {
	switch fromFile := r.Member.Path != ""; {
	case fromFile == (r.From.Target != ""):
		return errors.New("name either a snapshot file or --from")
	case fromFile && (r.Revision != 0 || r.Time != "" || r.From.Name != ""):
		return errors.New("--revision, --time and --archive need --from: a snapshot file is restored as it is")
	case !fromFile && r.Member.SkipHashCheck:
		return errors.New("--skip-hash-check applies only to a snapshot file")
	case r.Revision < 0 || r.Member.Skip < 0:
		return errors.New("--revision and --bump-revision must not be negative")
	case r.MarkCompacted && r.Member.Skip == 0:
		return errors.New("--mark-compacted needs --bump-revision")
	case !fromFile && r.Revision == 0 && strings.Contains(r.Member.InitialCluster, ","):
		return errors.New("several members must start with the same data: name a --revision, or restore one member and let the others join it")
	}
	return nil
}

func (r Restore) fromArchive(ctx context.Context, w io.Writer) error {
	moment := backup.Moment{Revision: r.Revision}
	if r.Time != "" {
		var err error
		if moment.Time, err = parsePastTime(r.Time, time.Now()); err != nil {
			return fmt.Errorf("--time: %w", err)
		}
	}
	archives, err := r.From.open(ctx)
	if err != nil {
		return err
	}
	a, err := newest(ctx, archives)
	if err != nil {
		return err
	}
	if len(archives) > 1 {
		fmt.Fprintf(w, "using %s, the newest of %d archives; `xebec snapshot list` shows the others, and --archive selects one\n", a.Name, len(archives))
	}
	h, err := a.Find(ctx, moment)
	if err != nil {
		return explain(a, err)
	}
	defer h.Snapshot.Close()
	for _, reason := range h.Skipped {
		fmt.Fprintf(w, "using an older snapshot: %v\n", reason)
	}
	r.Member.History = &etcd.History{Meta: h.Meta, Snapshot: h.Snapshot, Entries: h.Entries, Revision: kv.Revision(r.Revision)}
	revision, err := r.Member.Run()
	if err != nil {
		return explain(a, err)
	}
	fmt.Fprintf(w, "restored revision %d of archive %s, as it was at %s, to %s\n", revision, a.Name, h.Until.UTC().Format(time.RFC3339Nano), r.Member.DataDir)
	return nil
}

// explain adds the archive's name and, where there is one, the remedy to an error.
func explain(a *backup.Archive, err error) error {
	if errors.Is(err, backup.ErrNotInArchive) {
		return fmt.Errorf("archive %s: %w\n`xebec snapshot verify` shows what can be restored; select it with --revision or --archive", a.Name, err)
	}
	return fmt.Errorf("archive %s: %w", a.Name, err)
}

// handoverTime is how long the other masters may go on archiving after one of them was recovered.
const handoverTime = time.Minute

// newest returns the last archive, unless another was still being written after the last one had
// started. Several clusters then share the target, and only the operator knows which one is meant.
// The same holds if the revision went back without a restore.
func newest(ctx context.Context, archives []*backup.Archive) (*backup.Archive, error) {
	last := archives[len(archives)-1]
	if len(archives) == 1 {
		return last, nil
	}
	own, err := last.Extent(ctx)
	if err != nil || own.Last == 0 {
		return last, nil // Find reports why it cannot be restored
	}
	for _, other := range archives[:len(archives)-1] {
		e, err := other.Extent(ctx)
		handedOver := own.FirstTime
		if last.Epoch > other.Epoch && own.First > e.Last {
			handedOver = handedOver.Add(handoverTime)
		}
		if err == nil && e.LastTime.After(handedOver) {
			return nil, fmt.Errorf("the archives %s and %s were written at the same time by different clusters: choose one with --archive", other.Name, last.Name)
		} else if err == nil && e.Last > own.First && last.Epoch <= other.Epoch {
			return nil, fmt.Errorf("the newest archive, %s, does not continue %s: its cluster began empty or lost writes. "+
				"Compare them with `xebec snapshot list`, and choose one with --archive", last.Name, other.Name)
		}
	}
	return last, nil
}

// parsePastTime parses a time, or a duration before now.
func parsePastTime(text string, now time.Time) (time.Time, error) {
	t, err := input.ParseTime(text, now)
	if t.After(now) {
		return t, fmt.Errorf("%q is in the future: omit it to restore the newest state", text)
	}
	return t, err
}
