package cgroup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	godbus "github.com/godbus/dbus/v5"
)

const systemdTimeout = 30 * time.Second

// SystemdRuns reports whether systemd manages this host, in the way of sd_booted(3).
func SystemdRuns() bool {
	info, err := os.Lstat("/run/systemd/system")
	return err == nil && info.IsDir()
}

func isSlice(path string) bool { return strings.HasSuffix(path, ".slice") }

// Child returns the path of a child cgroup. The child of a slice is a slice whose name starts with
// that of its parent. There a dash separates the levels, so dashes in name become underscores.
func Child(parent, name string) string {
	if isSlice(parent) {
		name = strings.TrimSuffix(filepath.Base(parent), ".slice") + "-" + strings.ReplaceAll(name, "-", "_") + ".slice"
	}
	return filepath.Join(parent, name)
}

// systemd is the part of dbus.Conn that manages slices. A method that takes a channel sends the
// result of its job there.
type systemd interface {
	StartTransientUnitContext(ctx context.Context, name, mode string, properties []dbus.Property, result chan<- string) (int, error)
	StartUnitContext(ctx context.Context, name, mode string, result chan<- string) (int, error)
	StopUnitContext(ctx context.Context, name, mode string, result chan<- string) (int, error)
	SetUnitPropertiesContext(ctx context.Context, name string, runtime bool, properties ...dbus.Property) error
	Close()
}

// connectSystemd opens a connection that ends with ctx. Each operation has its own, so that an idle
// node receives no signals and a restart of D-Bus needs no handling.
func connectSystemd(ctx context.Context) (systemd, error) {
	conn, err := dbus.NewWithContext(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to systemd: %w", err)
	}
	return conn, nil
}

// startSlice creates a transient slice, or changes the limits of the existing one.
func (t *Tree) startSlice(ctx context.Context, name string, l Limits) error {
	ctx, cancel := context.WithTimeout(ctx, systemdTimeout)
	defer cancel()
	conn, err := t.systemd(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	limits := l.properties(t.v2)
	// With default dependencies, systemd would stop the slice and its containers at the start of a
	// shutdown, while the kubelet is still stopping the pods in order.
	all := append([]dbus.Property{dbus.PropDescription("Xebec pods"), property("DefaultDependencies", false)}, limits...)
	result := make(chan string, 1)
	_, err = conn.StartTransientUnitContext(ctx, name, "replace", all, result)
	if isError(err, "UnitExists") {
		if err = conn.SetUnitPropertiesContext(ctx, name, true, limits...); err == nil {
			_, err = conn.StartUnitContext(ctx, name, "replace", result)
		}
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	return awaitJob(ctx, name, result)
}

// stopSlice stops a slice with all units in it. systemd then forgets those that are transient.
func (t *Tree) stopSlice(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, systemdTimeout)
	defer cancel()
	conn, err := t.systemd(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	result := make(chan string, 1)
	_, err = conn.StopUnitContext(ctx, name, "replace", result)
	if isError(err, "NoSuchUnit") {
		return nil
	}
	if err != nil {
		return fmt.Errorf("stop %s: %w", name, err)
	}
	return awaitJob(ctx, name, result)
}

func awaitJob(ctx context.Context, unit string, result <-chan string) error {
	select {
	case <-ctx.Done():
		return fmt.Errorf("wait for systemd's job for %s: %w", unit, ctx.Err())
	case r := <-result:
		if r != "done" {
			return fmt.Errorf("systemd's job for %s ended with %q; see `journalctl -u %[1]s`", unit, r)
		}
		return nil
	}
}

func isError(err error, name string) bool {
	e, ok := errors.AsType[godbus.Error](err)
	return ok && e.Name == "org.freedesktop.systemd1."+name
}

func property(name string, value any) dbus.Property {
	return dbus.Property{Name: name, Value: godbus.MakeVariant(value)}
}

// properties returns the limits as the unit properties of systemd.resource-control(5).
func (l Limits) properties(v2 bool) []dbus.Property {
	limit := func(n int64) uint64 {
		if n == 0 {
			return math.MaxUint64
		}
		return uint64(n)
	}
	list := []dbus.Property{
		property("MemoryAccounting", true),
		property("TasksAccounting", true),
		property("TasksMax", limit(l.PIDs)),
		property("CPUQuotaPerSecUSec", limit(l.CPUQuota*(1_000_000/CPUPeriod))),
	}
	if v2 {
		return append(list, property("CPUWeight", uint64(weight(l.CPUShares))), property("MemoryMax", limit(l.Memory)))
	}
	return append(list, property("CPUAccounting", true), property("CPUShares", uint64(l.CPUShares)), property("MemoryLimit", limit(l.Memory)))
}
