package controller

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/xebec-io/xebec/addons/volumes/internal/repository"
	"github.com/xebec-io/xebec/addons/volumes/internal/transfer"
	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/component"
)

// The pods are stopped once a pass is this small, or no longer much smaller than the one before.
const (
	smallPassBytes = 16 << 20
	maxPasses      = 8
)

// fill is step 2.
func (j *moveJob) fill(ctx context.Context) error {
	copying := slot{"other copies to node " + nodeOf(j.Status.To), 2}
	switch {
	case j.Spec.Standby && j.link.Copy.Time.IsZero():
		return errNoStandby
	case j.Spec.Standby:
		return nil
	case j.Spec.Backup != "":
		return j.jobs.with(func() error { return j.restore(ctx) }, slot{"another restore on node " + nodeOf(j.Status.To), 1}, targetSlot("restores"))
	case j.Status.Phase != volumeapi.Switching:
		// The limit leaves workers for promotions.
		if err := j.jobs.with(func() error { return j.copyAndVerify(ctx) }, copying, slot{"other moves", workers / 2}); err != nil {
			return err
		}
	}
	if err := j.checkPods(ctx, volumeapi.Switching); err != nil {
		return err
	}
	for pass, last := 0, int64(math.MaxInt64); pass < maxPasses; pass, last = pass+1, j.link.Copy.Bytes {
		err := j.link.Pass(ctx, transfer.Request{Mode: transfer.Live, Atomic: true})
		if err != nil || j.link.Copy.Bytes < smallPassBytes || j.link.Copy.Bytes > last-last/4 {
			return err
		}
	}
	return nil
}

// copyAndVerify continues from what the copy has. Then it reads all of that back and compares it with
// the source. Every later pass is atomic, and so reads back what it changes.
func (j *moveJob) copyAndVerify(ctx context.Context) error {
	if err := j.setPhase(ctx, volumeapi.Copying); err != nil {
		return err
	}
	for _, atomic := range []bool{false, true} {
		if err := j.link.Compare(ctx); err != nil {
			return err
		}
		if err := j.link.Pass(ctx, transfer.Request{Mode: transfer.Live, Atomic: atomic}); err != nil {
			return err
		}
	}
	return j.setPhase(ctx, volumeapi.Switching)
}

func (j *moveJob) restore(ctx context.Context) error {
	b, err := j.Backups.Get(ctx, j.Namespace, j.Spec.Backup)
	switch stored := b.Status.Backup; {
	case err != nil:
		return rejectMissing(err)
	case !b.Status.Phase.Final():
		return fmt.Errorf("%w for backup %s to complete", errWaiting, b.Name)
	case stored.ID == "":
		return rejectf("backup %s has failed: use another one", b.Name)
	case stored.Block != j.block():
		return rejectf("backup %s is of a volume with another volumeMode: use a claim with the same", b.Name)
	case stored.Block && stored.Size.CmpInt64(j.link.Copy.Bytes) > 0:
		return rejectf("backup %s is of a block volume of %s: use a claim of at least that size", b.Name, &stored.Size)
	}
	repo, err := j.repositoryOf(ctx, b.Status.Backup.ID)
	if err = cmp.Or(err, j.setPhase(ctx, volumeapi.Copying)); err != nil {
		return err
	}
	if err = j.applyChain(ctx, repo, b.Status.Backup.ID); errors.Is(err, repository.ErrDamaged) {
		return errors.Join(rejectf("%v; check that all masters share the target, or restore another backup", err), j.Backups.Annotate(ctx, b, volumeapi.Verify))
	}
	return err
}

// applyChain continues after the last patch that the copy has. Its generation is their number,
// after a prefix for the backup.
func (j *moveJob) applyChain(ctx context.Context, repo *repository.Repository, id string) error {
	m, err := repo.Get(ctx, id)
	if err != nil {
		return err
	}
	done, _ := strconv.ParseUint(strings.TrimPrefix(j.link.Copy.Generation, m.Generation), 10, 16)
	for i := int(done); i < len(m.Patches); i++ {
		r := transfer.Request{Volume: j.link.To, Next: m.Generation + strconv.Itoa(i+1)}
		if i > 0 {
			r.Base, r.Atomic = j.link.Copy.Generation, true
		}
		if i == len(m.Patches)-1 {
			r.Moment = m.Moment
		}
		from, to := io.Pipe()
		var reader component.Group
		reader.Go(func() error {
			defer to.Close()
			return repo.Read(ctx, m.Patches[i], to)
		})
		// The buffer takes a whole block, so that the next one is prepared while this one is sent.
		j.link.Copy, err = j.drivers.Do(ctx, transfer.Receive, r, struct{ io.Reader }{bufio.NewReaderSize(from, 512<<10)})
		from.Close()
		if cause := reader.Wait(); cause != nil && !errors.Is(cause, io.ErrClosedPipe) {
			return cause
		} else if err != nil {
			return err
		}
	}
	return nil
}
