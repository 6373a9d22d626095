// Package diskwatch is the component by which a master or a node reports the space on its disks.
package diskwatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/diskspace"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	checkInterval = 2 * time.Second
	// The search for what fills a disk takes at most searchTimeout in every searchInterval.
	searchTimeout  = 10 * time.Second
	searchInterval = 2 * time.Minute
)

// Component watches the disks that hold dirs. Its problem names the full ones and what fills them.
func Component(log *slog.Logger, registry prometheus.Registerer, dirs ...string) component.Component {
	w := &watcher{log: log, metrics: newMetrics(registry)}
	for _, dir := range dirs {
		if d := (disk{mountPoint: diskspace.MountPoint(dir)}); !slices.Contains(w.disks, d) {
			w.disks = append(w.disks, d)
		}
	}
	return component.Component{Name: clusterapi.DiskComponent, Advisory: true, Run: w.run}
}

type watcher struct {
	log     *slog.Logger
	metrics metrics
	disks   []disk
}

type disk struct {
	mountPoint string
	problem    string // changes only with a search, because each change is a write of the Node
	searched   time.Time
}

func (w *watcher) run(ctx context.Context) error {
	for ok := true; ok; ok = wait.For(ctx, checkInterval) {
		for i := range w.disks {
			w.check(ctx, &w.disks[i])
		}
		w.report(ctx)
	}
	return nil
}

func (w *watcher) check(ctx context.Context, d *disk) {
	state, err := diskspace.Of(d.mountPoint)
	w.metrics.record(d.mountPoint, state, err)
	if err != nil || !state.Full() {
		*d = disk{mountPoint: d.mountPoint}
		return
	}
	if time.Since(d.searched) < searchInterval {
		return
	}
	d.problem, d.searched = fmt.Sprintf("%s is full (%v)", d.mountPoint, state), time.Now()
	w.report(ctx)
	search, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	if largest := state.Largest(search, d.mountPoint); largest != "" {
		d.problem += ", largest: " + largest
	}
	if search.Err() != nil {
		d.problem += ", too many files to measure all"
	}
	w.log.Warn("disk is full", "disk", d.problem)
}

func (w *watcher) report(ctx context.Context) {
	var problems []string
	for _, d := range w.disks {
		if d.problem != "" {
			problems = append(problems, d.problem)
		}
	}
	var err error
	if problems != nil {
		err = errors.New(strings.Join(problems, " and "))
	}
	component.Report(ctx, err)
}
