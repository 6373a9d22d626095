package up

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/service"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
)

// sandboxes is a cluster of Up as a agent.Machine. All its masters and nodes run the same file. A
// service is restarted by its machine's init, which keeps running the old program, because the
// machine's containers would die with it.
type sandboxes struct{ c Config }

func (s sandboxes) Program() string { return s.c.program() }

// Services leaves out the nodes that are stopped. Up starts them with the installed program.
func (s sandboxes) Services(ctx context.Context) []agent.Service {
	var followers, leaders, nodes []agent.Service
	for _, m := range s.c.masters() {
		if master := (&sandboxService{c: s.c, sandbox: m, master: true}); master.leads(ctx) {
			leaders = append(leaders, master)
		} else {
			followers = append(followers, master)
		}
	}
	for _, n := range s.c.nodes() {
		if _, alive, _ := machine.Find(n.dir); alive {
			nodes = append(nodes, &sandboxService{c: s.c, sandbox: n})
		}
	}
	return slices.Concat(followers, leaders, nodes)
}

func (s sandboxes) Prepare(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, phase.ReadyTimeout)
	defer cancel()
	_, err := agent.Run(ctx, nil, s.Program(), agent.Command, agent.VerbPrepare, s.c.Dir)
	return err
}

func (s sandboxes) Launch(_ context.Context, command []string) error {
	return service.Detach(command, filepath.Join(s.c.Dir, agent.StateDir, machine.LogFile))
}

func (s sandboxes) Cluster() (*rest.Config, phase.Cluster, error) {
	config, err := s.c.connect()
	return config, s.c.cluster(), err
}

// AdaptToProgram gives running machines what Up of this program would have given them, as far as that
// is possible while their containers run.
func AdaptToProgram(ctx context.Context, c Config) error {
	if err := makeCertificates(ctx, c); err != nil {
		return err
	}
	build := release.Running().ID
	for _, m := range c.masters() {
		// Without these flags, which v0.1.0 lacks, a master would drop names from its certificate.
		if init, alive, _ := machine.Find(m.dir); alive && !slices.Contains(init.Command(), "--admin-cert-dir") {
			if err := machine.SetExtraFlags(m.dir, build, c.certificateFlags()); err != nil {
				return err
			}
		}
	}
	runtime, err := c.runtime()
	if errors.Is(err, bundle.ErrNotFound) {
		return nil // A program from a checkout brings none, and the nodes keep theirs.
	}
	for _, n := range c.nodes() {
		if _, alive, _ := machine.Find(n.dir); alive && err == nil {
			err = machine.SetExtraFlags(n.dir, build, []string{"--runtime-dir", runtime})
		}
	}
	return err
}

type sandboxService struct {
	sandbox
	c         Config
	master    bool
	restarted bool
	logOffset int64 // at the restart
}

func (s *sandboxService) Host() string { return s.name }

func (s *sandboxService) Master() bool { return s.master }

// leads reads a metric, because v0.1.0 has no other way to ask.
func (s *sandboxService) leads(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	k, _, err := phase.Client(s.api(), s.c.pkiDir(), certs.Admin)
	if err != nil {
		return false
	}
	metrics, _ := k.RESTClient().Get().AbsPath("/metrics").MaxRetries(0).DoRaw(ctx) // A silent master goes first.
	return bytes.Contains(metrics, []byte("\netcd_server_is_leader 1"))
}

func (s *sandboxService) process() machine.Machine {
	if init, alive, _ := machine.Find(s.dir); alive {
		return init.Service()
	}
	return machine.Machine{}
}

func (s *sandboxService) PID(context.Context) int { return s.process().PID }

func (s *sandboxService) Restart(ctx context.Context, _ time.Duration) error {
	if _, alive, err := machine.Find(s.dir); !alive {
		return errors.Join(fmt.Errorf("its machine is stopped: start it with `xebec up --dir %s`", s.c.Dir), err)
	}
	if info, err := os.Stat(filepath.Join(s.dir, machine.LogFile)); err == nil {
		s.logOffset, s.restarted = info.Size(), true
	}
	if err := s.process().Stop(stopLimit); err != nil {
		return err
	}
	// The init waits for up to 30 s if the service has exited several times lately.
	return wait.Until(ctx, time.Minute, func(context.Context) error {
		if s.process().PID == 0 && !s.exited() {
			return errors.New("its machine has not started it again")
		}
		return nil
	})
}

// exited reports whether the new process has exited. The first exit in the log is the old one's.
func (s *sandboxService) exited() bool {
	return s.restarted && machine.Exits(machine.LogTail(s.dir, s.logOffset)) > 1
}

func (s *sandboxService) Healthy(ctx context.Context, since time.Time) error {
	h := s.c.host(s.sandbox)
	switch {
	case s.exited() && s.process().PID == 0:
		return agent.ErrExited
	case s.master:
		return phase.MasterReady(ctx, h)
	}
	return phase.NodeReady(ctx, h, s.c.gateway().api(), since)
}

func (s *sandboxService) Log(context.Context) string { return machine.LogTail(s.dir, s.logOffset) }

// UpgradeAgent returns the agent that switches all machines of the cluster.
func UpgradeAgent(c Config) *agent.Agent { return agent.NewAgent(c.Dir, sandboxes{c}) }

// Upgrade rolls a program through the running cluster.
func Upgrade(ctx context.Context, c Config, run upgrade.Config) error {
	if os.Geteuid() != 0 {
		return errors.New("upgrading a cluster of `xebec up` needs root: use sudo")
	}
	if Stopped(c) {
		return fmt.Errorf("the cluster in %s is stopped: `xebec up --dir %[1]s` starts it with the program that you run", c.Dir)
	}
	a := UpgradeAgent(c)
	call := func(ctx context.Context, r agent.Request) (agent.Response, error) { return a.Call(ctx, r), nil }
	return upgrade.Run(ctx, []upgrade.Host{{Name: c.Name, Call: call}}, run)
}
