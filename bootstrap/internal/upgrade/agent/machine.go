//go:build linux && !client

package agent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/release"
)

// Machine is one installed program with the services that run it: a real host ([OpenHost]), or a
// whole cluster of `xebec up`.
type Machine interface {
	// Program returns the path that the services are started from.
	Program() string
	// Services returns the services in the order in which they should be restarted.
	Services(context.Context) []Service
	// Prepare is called after a new program is installed and before any service is restarted.
	Prepare(context.Context) error
	// Launch starts the watchdog's command so that it outlives the caller and the services.
	Launch(ctx context.Context, command []string) error
	// Cluster returns an administrator's connection, and the settings that add-ons depend on.
	Cluster() (*rest.Config, phase.Cluster, error)
}

// Service is the process of a master or a node.
type Service interface {
	Host() string
	Master() bool
	// PID returns 0 while there is no process.
	PID(context.Context) int
	// Restart makes the service run the installed program. It may restart other services too. The
	// timeout bounds whatever it asks of that program.
	Restart(ctx context.Context, timeout time.Duration) error
	// Healthy returns nil if the service has been seen working after since.
	Healthy(ctx context.Context, since time.Time) error
	// Log returns the end of the service's log.
	Log(context.Context) string
}

// ErrExited is returned by Service.Healthy if more waiting is of no use.
var ErrExited = errors.New("it exited")

func nameOf(s Service) string { return ServiceStatus{Host: s.Host(), Master: s.Master()}.Name() }

// exe returns a path to a process's program that works even if the file has been replaced.
func exe(pid int) string { return fmt.Sprintf("/proc/%d/exe", pid) }

// DescribeSelf describes the running program.
func DescribeSelf() Description { return Description{release.Running(), bundle.Check("") == nil} }
