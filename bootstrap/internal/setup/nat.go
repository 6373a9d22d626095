package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/hostport"
	"github.com/xebec-io/xebec/network"
)

const natFlag = "behind-nat"

func (s *setup) behindNAT() bool {
	inFile := ""
	if slices.Contains(s.Given, natFlag) {
		inFile = strconv.FormatBool(s.BehindNAT)
	}
	on, _ := strconv.ParseBool(s.setting(natFlag, inFile))
	return on
}

// detectNAT gives a new worker --behind-nat if the master sees it at another address than its own.
// A load balancer in front of the masters has the same effect, so only a direct connection counts.
func (s *setup) detectNAT(client *enroll.Client, info enroll.Info) error {
	r := s.record
	direct := slices.Contains(info.Masters, client.Server.String()) || client.Server.Addr() == info.APIAddress
	translated := direct && info.Source.IsValid() && info.Source != client.Source && r.Address == s.towardMaster
	if translated && !s.again && !r.Master && !s.has(host.Node, natFlag) && cmp.Or(s.setting("network", string(s.Network)), info.Network) != string(network.None) {
		fmt.Fprintf(s.progress, "The master sees this host at %s, so it is behind a NAT and will open a tunnel. --%s=false turns that off.\n", info.Source, natFlag)
		r.Flags[host.Node].SetDefault(natFlag, "true")
	}
	if s.behindNAT() && !info.Source.IsValid() {
		return errors.New("this host is behind a NAT, which the master's release does not support: run `xebec upgrade` first")
	}
	return nil
}

// checkWayBack warns if the masters cannot connect to the node, which is Ready all the same.
func (s *setup) checkWayBack(ctx context.Context, client *enroll.Client) {
	const tunnelTimeout = 45 * time.Second
	callBack := func(ctx context.Context) error { return client.CallBack(ctx, s.record.Name) }
	err := callBack(ctx)
	remedy := fmt.Sprintf("Open TCP port %d for the masters, run `xebec move --address ADDRESS` with an address that they reach, or join again with --%s", hostport.Kubelet, natFlag)
	if err != nil && s.behindNAT() {
		err, remedy = wait.Until(ctx, tunnelTimeout, callBack), fmt.Sprintf("Open UDP port %d on the masters", network.WireGuardPort)
	}
	if err != nil {
		fmt.Fprintf(s.progress, "\nwarning: %v\nThe node runs pods, but logs, exec and the pods of other nodes may not reach it. %s.\n", err, remedy)
	}
}
