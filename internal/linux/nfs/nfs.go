// Package nfs mounts NFS exports, with or without the programs of nfs-utils.
package nfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	nfsPort     = "2049"
	rpcbindPort = "111"
	dialTimeout = 5 * time.Second
)

// Mount mounts server:path at the existing directory target. The options are those of nfs(5) and
// mount(8). It runs mount.nfs if that is on PATH. Otherwise it calls mount(2), and tries the
// protocol versions from 4.2 down to 3 unless the options name one.
//
// Mount returns when ctx ends, even if the kernel still waits for the server. The mount may then
// appear later, so a caller must remove target with rmdir and never recursively.
func Mount(ctx context.Context, server, path, target string, options []string) error {
	server = strings.Trim(server, "[]")
	source := server + ":" + path
	if strings.Contains(server, ":") {
		source = "[" + server + "]:" + path
	}
	if err := attach(ctx, server, source, target, split(options)); err != nil {
		return fmt.Errorf("mount NFS export %s: %w", source, err)
	}
	return nil
}

func attach(ctx context.Context, server, source, target string, options []string) error {
	if server == "" || strings.HasPrefix(server, "-") {
		return fmt.Errorf("%q is not a host name or an address", server)
	}
	address, err := reach(ctx, server, options)
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	go func() {
		if program, err := exec.LookPath("mount.nfs"); err == nil {
			result <- runHelper(ctx, program, source, target, options)
		} else {
			result <- negotiate(ctx, address, options, func(flags uintptr, data string) error {
				return unix.Mount(source, target, "nfs", flags, data)
			})
		}
	}()
	select {
	case err = <-result:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("the server did not answer in time (%w): %s", ctx.Err(), checkServer)
	}
	return err
}

// reach returns an address at which the server accepts connections. The kernel would need minutes
// to find out that there is none.
func reach(ctx context.Context, server string, options []string) (netip.Addr, error) {
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", server)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%w: use a name that the node can resolve, or the server's address", err)
	}
	proto := value(options, "proto")
	if proto != "" && !strings.HasPrefix(proto, "tcp") || slices.Contains(options, "udp") || slices.Contains(options, "rdma") {
		return addresses[0].Unmap(), nil
	}
	ports := []string{nfsPort}
	if port := value(options, "port"); port != "" && port != "0" {
		ports = []string{port}
	} else if !strings.HasPrefix(version(options), "4") {
		ports = append(ports, rpcbindPort) // Version 3 may be served on any port.
	}
	var first error
	for _, port := range ports {
		for _, address := range addresses {
			address = address.Unmap()
			dialer := net.Dialer{Timeout: dialTimeout}
			conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(address.String(), port))
			if err == nil {
				return address, conn.Close()
			}
			if first == nil {
				first = err
			}
		}
	}
	return netip.Addr{}, fmt.Errorf("the server is unreachable (%w): %s", first, checkServer)
}

func runHelper(ctx context.Context, program, source, target string, options []string) error {
	// The caller retries, so the helper must neither do that nor continue in the background.
	options = slices.DeleteFunc(slices.Clone(options), func(o string) bool { return o == "bg" || strings.HasPrefix(o, "retry=") })
	cmd := exec.CommandContext(ctx, program, source, target, "-o", strings.Join(append(options, "retry=0"), ","))
	cmd.Env = append(cmd.Environ(), "LC_ALL=C")
	cmd.WaitDelay = time.Second // The helper may start rpc.statd, which inherits its output.
	out, err := cmd.CombinedOutput()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if out = bytes.TrimSpace(out); len(out) > 0 {
		err = errors.New(string(out))
	}
	return explain(err)
}

// negotiate calls mount with one protocol version after the other, until one works.
func negotiate(ctx context.Context, address netip.Addr, options []string, mount func(flags uintptr, data string) error) error {
	flags, data := kernelOptions(options)
	data = append(data, "addr="+address.String())
	versions := []string{"4.2", "4.1", "4.0", "3"}
	if v := version(options); v == "4" {
		versions = versions[:3]
	} else if v != "" {
		versions = []string{v}
	}
	var failure error
	for _, v := range versions {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		err := mount(flags, strings.Join(append(data, "vers="+v), ","))
		if err == nil {
			return nil
		}
		// The first answer about the export says more than a refusal of a version.
		if failure == nil || unsupported(failure) {
			failure = err
		}
		// A server may export a path only with version 3, because version 4 has its own root.
		if !unsupported(err) && err != unix.ENOENT && err != unix.EACCES && err != unix.EPERM {
			break
		}
	}
	return explain(failure)
}

// unsupported reports whether the kernel or the server may just not know a protocol version.
func unsupported(err error) bool { return err == unix.EPROTONOSUPPORT || err == unix.EINVAL }
