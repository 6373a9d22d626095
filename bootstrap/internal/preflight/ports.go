package preflight

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/xebec-io/xebec/internal/dualstack"
	"github.com/xebec-io/xebec/internal/linux/firewall"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
)

func checkPorts(_ context.Context, in *inspection) {
	for _, port := range in.Ports {
		l, err := net.Listen("tcp", fmt.Sprintf(":%d", port))
		switch {
		case err == nil:
			l.Close()
		case errors.Is(err, syscall.EADDRINUSE):
			in.fail("TCP port %d is in use by %s: stop it, or move it to another port", port, portHolder(port))
		default:
			in.fail("TCP port %d cannot be opened (%v): allow it in this host's security policy", port, err)
		}
	}
}

// portHolder names the process that listens on a TCP port.
func portHolder(port int) string {
	const listening = "0A"
	sockets := map[string]bool{}
	for _, table := range []string{"tcp", "tcp6"} {
		text, _ := os.ReadFile("/proc/thread-self/net/" + table) // tcp6 is missing without IPv6
		for line := range strings.Lines(string(text)) {
			// The columns are number, local address, remote address, state, five others, inode.
			f := strings.Fields(line)
			if len(f) > 9 && f[3] == listening && strings.HasSuffix(f[1], fmt.Sprintf(":%04X", port)) {
				sockets["socket:["+f[9]+"]"] = true
			}
		}
	}
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, file := range files {
		if target, err := os.Readlink(file); err == nil && sockets[target] {
			process := filepath.Dir(filepath.Dir(file))
			name, _ := os.ReadFile(filepath.Join(process, "comm"))
			return fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(name)), filepath.Base(process))
		}
	}
	return "another process"
}

func checkFirewall(ctx context.Context, in *inspection) {
	if in.uid != 0 {
		return // only root can read the rules
	}
	var need firewall.Config
	if in.Address.IsValid() {
		need.Families = []dualstack.Family{dualstack.FamilyOf(in.Address)}
	}
	if in.Node {
		need.Routed = in.PodRanges.All()
	}
	if in.Sandbox != nil {
		need.Routed = append(need.Routed, dualstack.Ranges{in.Sandbox.Subnet, in.Sandbox.IPv6}.All()...)
		for _, p := range firewall.TCP(in.Sandbox.Ports...) {
			p.From = in.Sandbox.Subnet
			need.Ports = append(need.Ports, p)
		}
	}
	if in.Master && in.Sandbox == nil {
		need.Ports = append(need.Ports, firewall.TCP(hostport.API, hostport.StoreClient, hostport.StorePeer)...)
	}
	if in.Node && in.Sandbox == nil {
		need.Ports = append(need.Ports, firewall.TCP(10250)...)
	}
	for _, err := range firewall.Check(ctx, need) {
		in.fail("%v", err)
	}
}
