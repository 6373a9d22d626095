// Package containerd runs a dedicated containerd instance for one node.
//
// [New] takes the directory of binaries (see package bundle) and a data directory. [Runtime.Run]
// starts containerd and restarts it when it exits. [Runtime.Wait] blocks until it is ready. Images,
// state, the socket and the log are all under the data directory, so several instances can run on
// one host, including in network and mount namespaces that the caller has set up.
//
// Containers are children of their shims, not of containerd, so they survive Run and the next Run
// reattaches to them. [Runtime.Purge] kills them and removes all mounts and files.
package containerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/internal/wait"
)

// Config configures a containerd instance.
type Config struct {
	Programs      string // directory with containerd, its shim, runc and CNI plugins
	Dir           string // absolute path of the data directory
	SandboxImage  string // pause image; must be imported before a pod starts
	CNIConfDir    string // CNI configuration directory; default: Dir/cni
	Cgroup        string // parent cgroup of the kubelet's pods; removed by Purge
	CNIBinDir     string // optional directory with additional CNI plugins
	SystemdCgroup bool   // use the systemd cgroup driver for new sandboxes; the others keep theirs
	Registries    Registries
	Handlers      []Handler // runtimes besides runc
	Default       string    // the handler of new pods that name none; empty: runc
	DropInDir     string    // optional absolute directory with *.toml files that override the configuration
	StandardNetNS bool      // create network namespaces in StandardNetNSDir, not in Dir; existing ones stay
	SELinux       bool      // confine new containers with SELinux
	Logger        *slog.Logger
}

const (
	// A socket's path has to fit into sockaddr_un; the longest one here is
	// Dir/containerd.sock.ttrpc.
	maxSocketPath = 107

	startTimeout   = 2 * time.Minute
	stopTimeout    = 15 * time.Second
	commandTimeout = 30 * time.Second // for a program that does one thing and exits
	restartDelay   = time.Second
	maxLogBytes    = 16 << 20
	programDaemon  = "containerd"
	programShim    = "containerd-shim-runc-v2"
)

// Runtime is one node's containerd.
type Runtime struct {
	Config
}

// New checks the configuration. It starts nothing.
func New(c Config) (*Runtime, error) {
	if !filepath.IsAbs(c.Dir) || !quotable(c.Dir+c.Programs+c.CNIConfDir+c.CNIBinDir+c.SandboxImage) {
		return nil, fmt.Errorf("containerd: data directory %q must be absolute, and paths must have no quotes", c.Dir)
	}
	if c.DropInDir != "" && !filepath.IsAbs(c.DropInDir) {
		return nil, fmt.Errorf("containerd: the directory of drop-in files %q must be absolute", c.DropInDir)
	}
	if c.CNIConfDir == "" {
		c.CNIConfDir = filepath.Join(c.Dir, "cni")
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if _, err := c.Registries.files(); err != nil {
		return nil, err
	}
	r := &Runtime{c}
	if path := r.Socket() + ".ttrpc"; len(path) > maxSocketPath {
		return nil, fmt.Errorf("containerd: path of the socket %s has %d characters, the kernel allows %d: choose a shorter data directory", path, len(path), maxSocketPath)
	}
	return r, nil
}

// Socket returns the path of the socket that serves both the CRI and containerd's native API.
func (r *Runtime) Socket() string { return filepath.Join(r.Dir, "containerd.sock") }

// Run keeps containerd running until ctx is done, then stops it. Containers keep running.
func (r *Runtime) Run(ctx context.Context) error {
	if err := errors.Join(loadOverlay(), r.dropStaleState(), r.Registries.write(r.hostsDir())); err != nil {
		return fmt.Errorf("containerd: %w", err)
	}
	if err := os.MkdirAll(r.CNIConfDir, 0o711); err != nil {
		return fmt.Errorf("containerd: %w", err)
	}
	if err := errors.Join(keepInMemory(filepath.Join(r.Dir, "state")), keepInMemory(r.shimState())); err != nil {
		r.Logger.Warn("containerd keeps its transient state on disk, so pods start more slowly", "err", err)
	}
	output, err := openLog(filepath.Join(r.Dir, "containerd.log"), maxLogBytes)
	if err != nil {
		return fmt.Errorf("containerd: %w", err)
	}
	defer output.Close()

	for {
		// containerd reads the drop-in files at each start, so they are checked each time.
		if err := r.writeConfig(ctx); err != nil && ctx.Err() == nil {
			return fmt.Errorf("containerd: %w", err)
		}
		err := r.serve(ctx, output)
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("containerd: %w", err)
		}
		r.Logger.Error("containerd exited; restarting it", "err", err, "log", output.path)
		if !wait.For(ctx, restartDelay) {
			return nil
		}
	}
}

// serve runs one containerd process. Pdeathsig terminates it when this process dies. The kernel
// sends that signal when the parent thread exits, so the goroutine is locked to its thread.
func (r *Runtime) serve(ctx context.Context, output *boundedLog) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	var sweeper sync.WaitGroup
	defer sweeper.Wait()
	sweeping, stop := context.WithCancel(ctx)
	defer stop()
	last := r.lastProcess()
	sweeper.Go(func() { r.sweep(sweeping, last) })

	cmd := exec.CommandContext(ctx, filepath.Join(r.Programs, programDaemon), "--config", r.configFile())
	cmd.Env = r.environment()
	cmd.Stdout, cmd.Stderr = output, output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	return cmd.Run()
}

// environment lets containerd and its shims find each other and runc through PATH.
func (r *Runtime) environment() []string {
	return append(os.Environ(), "PATH="+r.Programs+":"+os.Getenv("PATH"))
}

// Wait blocks until containerd responds to CRI requests. After startTimeout, it returns an error
// that includes the tail of containerd's log.
func (r *Runtime) Wait(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	conn, err := grpc.NewClient("unix://"+r.Socket(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return fmt.Errorf("containerd: %w", err)
	}
	defer conn.Close()
	client := cri.NewRuntimeServiceClient(conn)
	for {
		_, err := client.Version(ctx, &cri.VersionRequest{})
		if err == nil {
			return nil
		}
		conn.ResetConnectBackoff()
		if !wait.For(ctx, 50*time.Millisecond) {
			log := filepath.Join(r.Dir, "containerd.log")
			err = fmt.Errorf("containerd does not respond: %w; %s ends with: %s", err, log, lastLines(log))
			if files, _ := r.dropIns(); len(files) > 0 {
				err = fmt.Errorf("%w; check the drop-in files %s", err, strings.Join(files, ", "))
			}
			return err
		}
	}
}

func (r *Runtime) configFile() string { return filepath.Join(r.Dir, "config.toml") }

func (r *Runtime) hostsDir() string { return filepath.Join(r.Dir, "certs.d") }

func (r *Runtime) shimState() string { return filepath.Join(r.Dir, "runc") }

// config returns containerd's config.toml. It never sets oom_score_adj below containerd's own,
// because that needs a capability that some hosts do not grant.
//
// By default containerd syncs the record of a pulled layer but not its files, so a power cut leaves
// an image of empty files. Only its local pull can sync them; the transfer service cannot.
//
// By default it also asks every shim for its CPU usage each second. The kubelet reads the cgroups.
func (r *Runtime) config(dropIns ...string) string {
	plugins, hosts := "'"+r.Programs+"'", "/etc/containerd/certs.d"
	if r.CNIBinDir != "" {
		plugins += ", '" + r.CNIBinDir + "'"
	}
	if !r.Registries.Empty() {
		hosts = r.hostsDir() + ":" + hosts // The first that has a registry's directory counts.
	}
	var handlers string
	for _, h := range r.Handlers {
		handlers += r.handlerConfig(h)
	}
	return strings.NewReplacer(
		"{default}", cmp.Or(r.Default, "runc"), "{plugins}", plugins, "{hosts}", hosts, "{systemd}", strconv.FormatBool(r.SystemdCgroup),
		"{imports}", imports(dropIns), "{ownNetNS}", strconv.FormatBool(!r.StandardNetNS), "{selinux}", strconv.FormatBool(r.SELinux),
		"{dir}", r.Dir, "{programs}", r.Programs, "{sandbox}", r.SandboxImage, "{cni}", r.CNIConfDir, "{runc}", r.shimState(),
	).Replace(`version = 4
{imports}root = '{dir}/root'
state = '{dir}/state'
disabled_plugins = ['io.containerd.nri.v1.nri', 'io.containerd.internal.v1.restart', 'io.containerd.snapshotter.v1.blockfile', 'io.containerd.snapshotter.v1.erofs', 'io.containerd.differ.v1.erofs']

[plugins.'io.containerd.server.v1.grpc']
address = '{dir}/containerd.sock'

[plugins.'io.containerd.server.v1.ttrpc']
address = '{dir}/containerd.sock.ttrpc'

[plugins.'io.containerd.internal.v1.opt']
path = '{dir}/opt'

[plugins.'io.containerd.cri.v1.images']
snapshotter = 'overlayfs'
image_pull_with_sync_fs = true
use_local_image_pull = true

[plugins.'io.containerd.cri.v1.images'.registry]
config_path = '{hosts}'

[plugins.'io.containerd.cri.v1.images'.pinned_images]
sandbox = '{sandbox}'

[plugins.'io.containerd.cri.v1.runtime']
restrict_oom_score_adj = true
enable_selinux = {selinux}
netns_mounts_under_state_dir = {ownNetNS}
device_ownership_from_security_context = true
enable_unprivileged_ports = true
enable_unprivileged_icmp = true
stats_collect_period = '1m'

[plugins.'io.containerd.cri.v1.runtime'.cni]
bin_dirs = [{plugins}]
conf_dir = '{cni}'
use_internal_loopback = true

[plugins.'io.containerd.cri.v1.runtime'.containerd]
default_runtime_name = '{default}'

[plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc]
runtime_type = 'io.containerd.runc.v2'
runtime_path = '{programs}/containerd-shim-runc-v2'

[plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.runc.options]
BinaryName = '{programs}/runc'
Root = '{runc}'
SystemdCgroup = {systemd}
`) + handlers
}
