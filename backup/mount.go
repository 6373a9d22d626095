package backup

import "context"

// mountedTarget is an optional part of a Target: a directory that must be created before its use,
// and whose file system may not be mounted.
type mountedTarget interface {
	// Locate returns the directory, the mount point that it is on now, and whether it was created.
	Locate() (dir, mount string, created bool)
	Create(ctx context.Context) error
}

// mountRecorder is an optional part of a Source. Without it, every new leader creates the target.
type mountRecorder interface {
	Sync(ctx context.Context) error
	// CurrentArchive returns "" if ArchiveName was never called.
	CurrentArchive() string
	BackupMounts() map[string]string
	SetBackupMount(ctx context.Context, dir, mount string) error
}

// createTarget creates a directory that is new to the cluster, or that is on the same mount point
// as for the earlier leaders, as when each master has its own. That knowledge is replicated, so a
// member that has never led does not mistake an empty mount point for a new target either.
func (a *Archiver) createTarget(ctx context.Context) error {
	target, ok := a.cfg.Target.(mountedTarget)
	if !ok || a.session.archive != "" {
		return nil
	}
	c := newCall(ctx, stallTimeout)
	return a.target.run(c, func() error {
		source, ok := a.cfg.Source.(mountRecorder)
		if !ok {
			return target.Create(c.ctx)
		}
		if err := source.Sync(c.ctx); err != nil {
			return err
		}
		dir, mount, created := target.Locate()
		mounts := source.BackupMounts()
		// Older releases have left an archive, but no record.
		isNew := mounts[dir] == "" && (len(mounts) > 0 || source.CurrentArchive() == "")
		if !created && !isNew && mounts[dir] != mount {
			return nil // The target explains what is wrong.
		}
		if err := target.Create(c.ctx); err != nil || mounts[dir] == mount {
			return err
		}
		return source.SetBackupMount(c.ctx, dir, mount)
	})
}
