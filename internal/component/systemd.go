package component

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/xebec-io/xebec/internal/wait"
)

const notifySocketVariable = "NOTIFY_SOCKET"

// Notifier returns the last row of a table, which speaks sd_notify(3) with systemd: it reports the
// process ready, and feeds the watchdog for as long as alive returns nil. Without systemd it idles.
//
// Call it before any child process starts. It removes systemd's variables from the environment,
// because containerd would use them to speak for this service, and runc would pass the socket into
// containers.
func Notifier(alive func(context.Context) error) Component {
	socket := os.Getenv(notifySocketVariable)
	interval, err := daemon.SdWatchdogEnabled(true)
	err = errors.Join(err, os.Unsetenv(notifySocketVariable))
	return Component{Name: "sd-notify", Advisory: true, Run: func(ctx context.Context) error {
		if err != nil {
			return fmt.Errorf("read systemd's variables: %w", err)
		}
		if socket == "" {
			<-ctx.Done()
			return nil
		}
		return notify(ctx, socket, interval, alive)
	}}
}

// errHandedOver ends the notifications of NotifyAfter, which says nothing about the process.
var errHandedOver = errors.New("the start is over")

// NotifyAfter reports the process ready if its start takes longer than a delay, as when it waits for
// other hosts. systemd would hold back the units after it meanwhile. Call stop before [Notifier].
func NotifyAfter(delay time.Duration) (stop func()) {
	socket := os.Getenv(notifySocketVariable)
	interval, _ := daemon.SdWatchdogEnabled(false) // Notifier reports the errors.
	ctx, cancel := context.WithCancelCause(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if socket != "" && wait.For(ctx, delay) {
			_ = notify(ctx, socket, interval, func(context.Context) error { return nil })
		}
	})
	return func() {
		cancel(errHandedOver)
		running.Wait()
	}
}

func notify(ctx context.Context, socket string, watchdog time.Duration, alive func(context.Context) error) error {
	send := func(state string) error {
		conn, err := net.Dial("unixgram", socket)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetWriteDeadline(time.Now().Add(5 * time.Second)); err != nil {
			return err
		}
		_, err = conn.Write([]byte(state))
		return err
	}
	if err := send(daemon.SdNotifyReady); err != nil {
		return err
	}
	// Four checks in each period, so that one slow check does not end the process.
	for watchdog > 0 && wait.For(ctx, watchdog/4) {
		limited, cancel := context.WithTimeout(ctx, watchdog/4)
		problem := alive(limited)
		cancel()
		Report(ctx, problem)
		if problem != nil {
			continue
		}
		if err := send(daemon.SdNotifyWatchdog); err != nil {
			return err
		}
	}
	<-ctx.Done()
	if context.Cause(ctx) == errHandedOver {
		return nil
	}
	return send(daemon.SdNotifyStopping)
}
