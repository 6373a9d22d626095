package remote

import (
	"fmt"
	"io"
	"net"
	"os"
)

// commandConn is a connection to the standard input and output of a ProxyCommand.
type commandConn struct {
	net.Conn
	process *os.Process
}

func startProxyCommand(command string) (net.Conn, error) {
	cmd := shellCommand(command)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	var out io.Reader
	if err == nil {
		out, err = cmd.StdoutPipe()
	}
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("ProxyCommand: %w", err)
	}
	// Every failure shows as the end of the connection.
	ours, theirs := net.Pipe()
	go func() {
		_, _ = io.Copy(in, theirs)
		in.Close()
		_, _ = io.Copy(io.Discard, theirs) // A write must not block while the last output is read.
	}()
	go func() {
		_, _ = io.Copy(theirs, out)
		theirs.Close()
		_ = cmd.Wait()
	}()
	return commandConn{ours, cmd.Process}, nil
}

func (c commandConn) Close() error {
	_ = c.process.Signal(hangUp) // it may have ended
	return c.Conn.Close()
}
