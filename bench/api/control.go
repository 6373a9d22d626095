package api

import (
	"context"
	"runtime"
	"time"

	"github.com/xebec-io/xebec/bench"
)

// historyStage measures what the change history adds to a write.
func historyStage(row Row) Stage {
	return Stage{Masters: 1, control: []string{"--history-retention=0"}, Rows: []Row{row}}
}

func (c *cluster) openControl(ctx context.Context, folder string, stage Stage) error {
	servers, err := bench.OpenServers(folder)
	if err != nil {
		return err
	}
	c.control = &cluster{servers: servers, system: c.system, flags: stage.control}
	return c.control.open(ctx, stage.Masters)
}

// In one turn, each of turnWorkers workers does turnOperations operations.
const turnWorkers, turnOperations = 16, 10

// besideControl gives a cluster and its control the same operations, in turns of a fraction of a
// second. A machine's speed drifts by more than a feature costs, and the turns cancel that out.
//
// With the default duration it warms up for 5 s and measures for 30 s, which includes periodic work.
func besideControl(do operation) load {
	return func(ctx context.Context, c *cluster) (bench.Sample, error) {
		if err := c.control.fill(ctx, c.pods); err != nil {
			return bench.Sample{}, err
		}
		sides := [2][]*worker{c.workers(turnWorkers), c.control.workers(turnWorkers)}
		outcomes, err := alternate(ctx, sides, c.duration*10/3, do)
		if err != nil {
			return bench.Sample{}, err
		}
		sample, err := c.servers.Measure(func() (_ bench.Outcome, err error) {
			c.controlSample, err = c.control.servers.Measure(func() (_ bench.Outcome, err error) {
				outcomes, err = alternate(ctx, sides, 20*c.duration, do)
				return outcomes[1], err
			})
			return outcomes[0], err
		})
		if err != nil {
			return sample, err
		}
		sample.Others = max(0, sample.Others-c.controlSample.CPU.Seconds()/sample.Took.Seconds()/float64(runtime.NumCPU()))
		c.controlSample.Others = sample.Others
		return sample, nil
	}
}

func alternate(ctx context.Context, sides [2][]*worker, length time.Duration, do operation) (outcomes [2]bench.Outcome, _ error) {
	for end := time.Now().Add(length); outcomes[0].Operations == 0 || time.Now().Before(end); {
		for i, workers := range sides {
			turn, err := work(ctx, workers, 0, turnOperations, do)
			if err != nil {
				return outcomes, err
			}
			outcomes[i].Operations += turn.Operations
			outcomes[i].Latencies = append(outcomes[i].Latencies, turn.Latencies...)
		}
	}
	return outcomes, nil
}
