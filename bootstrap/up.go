package bootstrap

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/xebec-io/xebec/internal/machine"
)

// phase is one step of Up. It may run again on a cluster that has it already.
type phase struct {
	name string
	run  func(context.Context, Config) error
}

// phases bring a cluster up, in this order.
var phases = []phase{
	{"prepare the directory", prepareDir},
	{"make certificates", makeCertificates},
	{"make the network", makeNetwork},
	{"start the masters", startMasters},
	{"start the way to the masters", startBalancer},
	{"start the nodes", startNodes},
	{"start the cluster's DNS", startDNS},
	{"start the example", startExample},
	{"write the kubeconfig", writeKubeconfig},
}

// Up starts the cluster and returns when it is ready. What goes on is written to progress, a line a phase.
func Up(ctx context.Context, c Config, progress io.Writer) error {
	if err := c.Validate(); err != nil {
		return err
	}
	warnings, err := checkHost(ctx, c)
	for _, w := range warnings {
		fmt.Fprintln(progress, "warning:", w)
	}
	if err != nil {
		return err
	}
	for _, p := range phases {
		fmt.Fprintf(progress, "%-32s", p.name)
		start := time.Now()
		if err := p.run(ctx, c); err != nil {
			fmt.Fprintln(progress, "failed")
			return fmt.Errorf("%s: %w", p.name, err)
		}
		fmt.Fprintf(progress, "%5.1f s\n", time.Since(start).Seconds())
	}
	return nil
}

// cgroup is above the control groups of every node's pods.
func (c Config) cgroup() string { return "/" + c.Name }

// start brings a host up unless it runs. The arguments are those of this program's command that is the host's service.
func (c Config) start(h host, service ...string) error {
	if _, alive, err := machine.Find(h.dir); alive || err != nil {
		return err
	}
	_, err := machine.Start(c.hostGateway().Connect(machine.Config{
		Name: h.name, Dir: h.dir, Address: h.onBridge(c),
		Init: append([]string{c.program(), "machine", h.name, "--", c.program()}, service...),
	}))
	return err
}
