// Package plugins connects the kubelet to plugins on Unix sockets. [Watch] implements Kubernetes'
// plugin registration protocol, and [Dial] and [Serve] make the gRPC connections.
package plugins

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// Dial returns a client of the socket. It connects on first use, and is closed when ctx ends.
func Dial(ctx context.Context, socket string) (*grpc.ClientConn, error) {
	conn, err := grpc.NewClient("passthrough:///localhost", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		}))
	if err == nil {
		context.AfterFunc(ctx, func() { conn.Close() })
	}
	return conn, err
}

// Serve serves the services that register adds until ctx ends. Only root can reach the socket.
func Serve(ctx context.Context, socket string, register func(*grpc.Server)) error {
	if err := os.MkdirAll(filepath.Dir(socket), 0o750); err != nil {
		return err
	}
	if err := os.Remove(socket); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return fmt.Errorf("%w (a socket's path has at most 107 bytes: choose a shorter --root-dir)", err)
	}
	server := grpc.NewServer(grpc.WaitForHandlers(true))
	register(server)
	defer context.AfterFunc(ctx, server.Stop)()
	if err := server.Serve(listener); ctx.Err() == nil {
		return err
	}
	return nil
}
