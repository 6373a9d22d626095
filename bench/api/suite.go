// Package api benchmarks the Kubernetes API of Xebec's masters and of kube-apiserver on etcd, side
// by side on one machine.
//
// A [Row] is one workload. A [Stage] groups the rows that share one start of the servers, because
// starting and filling a kube-apiserver takes longer than running a row. A [Suite] runs each stage
// against each [System] in turn. Each row yields a sample for the table and the report of package
// bench.
//
// Both systems have the same certificates, encrypt the same resources, and sync their logs. In
// [Stages] they run neither controllers nor a scheduler, and the client authenticates with a
// certificate and is authorized by a role. [ClusterStages] add those components, and nodes.
package api

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bench"
)

// Suite measures stages.
type Suite struct {
	Systems  []System // ours first
	Stages   []Stage
	Pairs    int           // how often each stage meets each system
	Duration time.Duration // of one load
	Shrink   int           // if above 1, the divisor of the sizes in ClusterStages, to try them out
	Folder   string        // for the data, on a disk
	Commit   string        // for the samples
	Done     func(bench.Sample) error
}

// rowTimeout ends a row that hangs. The slowest starts 100,000 pods.
const rowTimeout = 60 * time.Minute

// Runs returns how many samples Run will make.
func (s *Suite) Runs() int {
	rows := 0
	for _, stage := range s.Stages {
		rows += len(stage.Rows) * s.pairs(stage) * len(s.systems(stage))
		if stage.control != nil {
			rows += len(stage.Rows) * s.pairs(stage)
		}
	}
	return rows
}

func (s *Suite) systems(stage Stage) []System {
	if stage.control != nil {
		return s.Systems[:min(1, len(s.Systems))]
	}
	return s.Systems
}

// pairs returns how often a stage meets each system.
func (s *Suite) pairs(stage Stage) int {
	if stage.once {
		return min(s.Pairs, 1)
	}
	return s.Pairs
}

// Run runs the suite and passes each sample to Done. Every stage runs against every system before
// any is repeated. A failed row yields a sample with an error. Servers that do not start end the
// suite.
func (s *Suite) Run(ctx context.Context) error {
	for pair := range s.Pairs {
		for _, stage := range s.Stages {
			if pair >= s.pairs(stage) {
				continue
			}
			for _, system := range s.systems(stage) {
				if err := s.runStage(ctx, pair+1, stage, system); err != nil {
					return fmt.Errorf("%s: %w", system.name, err)
				}
			}
		}
	}
	return nil
}

func (s *Suite) runStage(ctx context.Context, pair int, stage Stage, system System) (err error) {
	servers, err := bench.OpenServers(s.Folder)
	if err != nil {
		return err
	}
	c := &cluster{servers: servers, system: system, duration: s.Duration, crds: stage.crds, settle: stage.settle, parts: stage.parts, shrink: s.Shrink}
	c.nodes = c.scaled(c.nodes)
	defer func() { err = errors.Join(err, c.close()) }()
	if err := c.open(ctx, stage.Masters); err != nil {
		return err
	}
	if stage.control != nil {
		if err := c.openControl(ctx, s.Folder, stage); err != nil {
			return err
		}
	}
	for _, row := range stage.Rows {
		sample, err := row.run(ctx, c)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		sample.System = system.name
		samples := []bench.Sample{sample}
		if c.control != nil {
			samples = append(samples, c.controlSample)
			samples[1].System = strings.Join(stage.control, " ")
		}
		for _, sample := range samples {
			if err != nil {
				sample.Error = err.Error()
			}
			sample.Commit, sample.Pair, sample.Row, sample.Members = s.Commit, pair, row.Name, stage.Masters
			if err := s.Done(sample); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r Row) run(ctx context.Context, c *cluster) (bench.Sample, error) {
	ctx, cancel := context.WithTimeout(ctx, rowTimeout)
	defer cancel()
	if err := c.fill(ctx, r.pods); err != nil {
		return bench.Sample{}, fmt.Errorf("create %d pods: %w", r.pods, err)
	}
	return r.load(ctx, c)
}
