package plugins

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	scanInterval    = time.Second
	registerTimeout = 10 * time.Second
	maxRetryDelay   = time.Minute
)

// Handler accepts or rejects a plugin of one type. The plugin is registered until ctx ends.
type Handler func(ctx context.Context, plugin *registration.PluginInfo) error

// Watch registers each plugin that has a socket below dir with the handler of its type, until ctx
// ends. A plugin is deregistered when its socket is removed or replaced.
func Watch(ctx context.Context, dir string, handlers map[string]Handler, log *slog.Logger) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	type plugin struct {
		socket fs.FileInfo
		stop   context.CancelFunc
	}
	var registering sync.WaitGroup
	defer registering.Wait()
	known := map[string]plugin{}
	for more := true; more; more = wait.For(ctx, scanInterval) {
		found := sockets(dir)
		for path, p := range known {
			// A new socket may get the inode number of the old one.
			if now := found[path]; now == nil || !os.SameFile(now, p.socket) || !now.ModTime().Equal(p.socket.ModTime()) {
				p.stop()
				delete(known, path)
			}
		}
		for path, socket := range found {
			if _, ok := known[path]; !ok {
				ctx, stop := context.WithCancel(ctx)
				known[path] = plugin{socket, stop}
				registering.Go(func() { component.Guard(ctx, func() { keepRegistered(ctx, path, handlers, log) }) })
			}
		}
	}
	return nil
}

// sockets returns the sockets below dir that are not hidden. It skips what it cannot read.
func sockets(dir string) map[string]fs.FileInfo {
	found := map[string]fs.FileInfo{}
	_ = filepath.WalkDir(dir+"/", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type()&fs.ModeSocket != 0 && !strings.HasPrefix(d.Name(), ".") {
			if info, err := d.Info(); err == nil {
				found[path] = info
			}
		}
		return nil
	})
	return found
}

// keepRegistered retries the registration of one plugin, and then holds it until ctx ends.
func keepRegistered(ctx context.Context, socket string, handlers map[string]Handler, log *slog.Logger) {
	backoff := wait.Backoff{First: time.Second, Max: maxRetryDelay}
	for {
		attempt, deregister := context.WithCancel(ctx)
		info, err := register(attempt, socket, handlers)
		if err == nil {
			log.Info("kubelet: registered a plugin", "type", info.Type, "name", info.Name)
			<-ctx.Done()
		} else if ctx.Err() == nil {
			log.Warn("kubelet: plugin registration failed, will retry", "socket", socket, "err", err)
		}
		deregister()
		if !backoff.Wait(ctx) {
			return
		}
	}
}

func register(ctx context.Context, socket string, handlers map[string]Handler) (*registration.PluginInfo, error) {
	calls, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()
	conn, err := Dial(calls, socket)
	if err != nil {
		return nil, err
	}
	client := registration.NewRegistrationClient(conn)
	info, err := client.GetInfo(calls, &registration.InfoRequest{})
	if err != nil {
		return nil, err
	}
	info.Endpoint = cmp.Or(info.Endpoint, socket)
	rejection := fmt.Errorf("this kubelet does not support plugins of the type %q", info.Type)
	if handler := handlers[info.Type]; handler != nil {
		rejection = handler(ctx, info)
	}
	status := &registration.RegistrationStatus{PluginRegistered: rejection == nil}
	if rejection != nil {
		status.Error = rejection.Error()
	}
	_, err = client.NotifyRegistrationStatus(calls, status)
	return info, cmp.Or(rejection, err)
}
