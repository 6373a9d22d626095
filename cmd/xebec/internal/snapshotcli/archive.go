package snapshotcli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target"
)

// Archives selects archives on a backup target.
type Archives struct {
	Target string // as for target.Open
	Name   string // empty: all
}

// open returns the selected archives, the newest last. There is at least one.
func (s Archives) open(ctx context.Context) ([]*backup.Archive, error) {
	t, err := target.OpenExisting(s.Target)
	if err != nil {
		return nil, err
	}
	if s.Name == "" {
		archives, err := backup.Archives(ctx, t)
		if err == nil && len(archives) == 0 {
			err = fmt.Errorf("%s has no archives: name the target that --backup writes to, not an archive inside it", s.Target)
		}
		return archives, err
	}
	a, err := backup.OpenArchive(ctx, t, s.Name)
	if err != nil {
		return nil, err
	}
	if len(a.Snapshots) == 0 && a.Bytes() == 0 {
		return nil, fmt.Errorf("%s has no archive %q: `xebec snapshot list` shows the names", s.Target, s.Name)
	}
	return []*backup.Archive{a}, nil
}

// List writes a row for each archive. One that cannot be read is an error, but hides no other.
func (s Archives) List(ctx context.Context, w io.Writer) error {
	archives, err := s.open(ctx)
	if err != nil {
		return err
	}
	var unreadable error
	t := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(t, "ARCHIVE\tREVISIONS\tFROM\tTO\tSNAPSHOTS\tBYTES\tGAPS")
	for _, a := range archives {
		extent := "none\t-\t-"
		e, err := a.Extent(ctx)
		if unreadable = errors.Join(unreadable, err); e.Last > 0 {
			extent = fmt.Sprintf("%d-%d\t%s\t%s", e.First, e.Last, e.FirstTime.UTC().Format(time.RFC3339), e.LastTime.UTC().Format(time.RFC3339))
		}
		fmt.Fprintf(t, "%s\t%s\t%d\t%d\t%d\n", a.Name, extent, len(a.Snapshots), a.Bytes(), len(a.Gaps()))
	}
	return errors.Join(t.Flush(), unreadable)
}

// Verify reads the archives completely and writes what is damaged or missing, and the newest state
// that each can restore. It returns an error if it found any problem.
func (s Archives) Verify(ctx context.Context, w io.Writer) error {
	archives, err := s.open(ctx)
	if err != nil {
		return err
	}
	count := 0
	for _, a := range archives {
		newest, problems := a.Check(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		for _, gap := range a.Gaps() {
			problems = append(problems, fmt.Errorf("%s: the log between the entries %d and %d is missing", a.Name, gap.After, gap.Before))
		}
		for _, problem := range problems {
			fmt.Fprintln(w, problem)
		}
		count += len(problems)
		if newest.Index == 0 {
			fmt.Fprintf(w, "%s: found nothing that can be restored\n", a.Name)
		} else {
			fmt.Fprintf(w, "%s: read %d bytes; the newest restorable state is %v\n", a.Name, a.Bytes(), newest)
		}
	}
	if count > 0 {
		return fmt.Errorf("verification failed; problems found: %d", count)
	}
	return nil
}

// Prune deletes what is not needed to restore any moment within the period keep.
func (s Archives) Prune(ctx context.Context, w io.Writer, keep time.Duration) error {
	if keep < 0 {
		return errors.New("--keep must not be negative")
	}
	count, size, err := s.prune(ctx, w, time.Now().Add(-keep))
	if err == nil || count > 0 {
		fmt.Fprintf(w, "removed %d objects, %d bytes\n", count, size)
	}
	return err
}

func (s Archives) prune(ctx context.Context, w io.Writer, since time.Time) (count int, size int64, _ error) {
	if s.Name != "" {
		named, err := s.open(ctx)
		if err != nil {
			return 0, 0, err
		}
		return named[0].Prune(ctx, since)
	}
	t, err := target.OpenExisting(s.Target)
	if err != nil {
		return 0, 0, err
	}
	before, err := backup.Archives(ctx, t)
	if err != nil {
		return 0, 0, err
	}
	count, size, err = backup.Prune(ctx, t, since)
	after, listErr := backup.Archives(ctx, t)
	for _, a := range before {
		if listErr == nil && !slices.ContainsFunc(after, func(b *backup.Archive) bool { return b.Name == a.Name }) {
			fmt.Fprintf(w, "deleted the archive %s, which ended before the retention period\n", a.Name)
		}
	}
	return count, size, cmp.Or(err, listErr)
}
