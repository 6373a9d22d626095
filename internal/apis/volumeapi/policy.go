package volumeapi

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
)

const prefix = volumeid.Driver + "/"

// Annotations of pods.
const (
	BeforeBackup    = prefix + "before-backup"
	AfterBackup     = prefix + "after-backup"
	BackupContainer = prefix + "backup-container"
)

// Annotations of a [Backup] that ask for something. They are removed when it is done.
const (
	Verify     = prefix + "verify"
	DeleteData = prefix + "delete-data" // takes a cluster administrator
)

// Annotations of PersistentVolumes.
const (
	// RestoreIfLost asks for the last backup if the volume's node is removed, or lacks the data.
	RestoreIfLost = prefix + "restore-if-lost"
	// StoppedFor names the [Move] that keeps pods from using the volume.
	StoppedFor = prefix + "stopped-for"
)

// Policy is what the annotations of a claim, or else of its class, ask for.
type Policy struct {
	Schedule cron.Schedule // nil: no scheduled backups
	// ScheduleGiven is false for the default, which applies only if the cluster has a target.
	ScheduleGiven bool
	Keep          int
	MaxPause      time.Duration

	StandbyEvery time.Duration // 0: no standby copy
	StandbyNode  string
	PromoteAfter time.Duration // 0: only by a command
}

const (
	never   = "never"
	maxKeep = 1000
)

// PolicyOf reads the annotations of a class and of a claim. Either may be nil.
func PolicyOf(class, claim map[string]string) (Policy, error) {
	p := Policy{Keep: 7, MaxPause: 30 * time.Second}
	p.Schedule, _ = parseSchedule("@daily") // It is valid.
	if class[prefix+"promote-after"] != "" {
		return p, fmt.Errorf("annotation %spromote-after loses recent writes, so only a claim can have it", prefix)
	}
	for _, annotations := range []map[string]string{class, claim} {
		for _, key := range slices.Sorted(maps.Keys(annotations)) {
			if name, ours := strings.CutPrefix(key, prefix); ours {
				if err := p.set(name, strings.TrimSpace(annotations[key])); err != nil {
					return p, fmt.Errorf("annotation %s=%.100q: %w", key, annotations[key], err)
				}
			}
		}
	}
	return p, nil
}

func (p *Policy) set(name, value string) (err error) {
	switch name {
	case "backup-schedule":
		p.Schedule, err = parseSchedule(value)
		p.ScheduleGiven = true
	case "backup-keep":
		if p.Keep, err = strconv.Atoi(value); err != nil || p.Keep < 1 || p.Keep > maxKeep {
			err = fmt.Errorf("give a number of backups from 1 to %d", maxKeep)
		}
	case "max-pause":
		if p.MaxPause, err = time.ParseDuration(value); err != nil || p.MaxPause <= 0 || p.MaxPause > time.Hour {
			err = errors.New("give a duration of up to an hour, such as 30s")
		}
	case "standby-every":
		p.StandbyEvery, err = parseInterval(value)
	case "standby-node":
		p.StandbyNode = value
	case "promote-after":
		p.PromoteAfter, err = parseInterval(value)
	default:
		err = errors.New("a claim or class has only backup-schedule, backup-keep, max-pause, standby-every, standby-node and promote-after")
	}
	return err
}

func parseInterval(value string) (time.Duration, error) {
	d, err := time.ParseDuration(value)
	if value != never && (err != nil || d < time.Minute) {
		return 0, errors.New("give never, or a duration of at least a minute, such as 5m")
	}
	return d, nil
}

func parseSchedule(value string) (cron.Schedule, error) {
	if value == never {
		return nil, nil
	}
	s, err := cron.ParseStandard("TZ=UTC " + value)
	if every, ok := s.(cron.ConstantDelaySchedule); err != nil || ok && every.Delay < time.Minute || s.Next(time.Now()).IsZero() {
		return nil, errors.New(`give never, a cron schedule in UTC such as "30 2 * * *", or an interval of at least a minute such as "@every 6h"`)
	}
	return s, nil
}
