package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/admin"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/phase"
	"github.com/xebec-io/xebec/bootstrap/internal/preflight"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/internal/linux/uplink"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/network"
)

// JoinConfig specifies which cluster a host joins, and in which role.
type JoinConfig struct {
	HostConfig
	Masters []string // some of them, as host or host:port
	Token   string
	Master  bool
}

// Join adds this host to a cluster. It can be interrupted anywhere and run again.
func Join(ctx context.Context, c JoinConfig, progress io.Writer) error {
	s, err := newSetup(c.HostConfig, c.Master, progress)
	if err != nil {
		return err
	}
	client, joining, err := s.findCluster(ctx, c)
	if err != nil {
		return err
	}
	r := s.record
	phases := []phase.Phase{{Name: "get certificates", Run: func(ctx context.Context) error { return s.enroll(ctx, client) }}}
	if r.Master {
		phases = append(phases, s.masterPhase())
	}
	if r.Node {
		phases = append(phases, s.nodePhase())
	}
	if err := s.run(ctx, joining, phases); err != nil {
		return err
	}
	if r.Master { // It has received the store, so the others reach it.
		return s.printTolerance(ctx)
	}
	s.checkWayBack(ctx, client)
	return nil
}

// findCluster takes the cluster's settings into the record, and returns what preflight needs to know.
func (s *setup) findCluster(ctx context.Context, c JoinConfig) (*enroll.Client, *preflight.Cluster, error) {
	masters := slices.Clone(c.Masters)
	for i, m := range masters {
		masters[i] = phase.WithAPIPort(m)
	}
	token := strings.TrimSpace(c.Token)
	client, err := enroll.Dial(ctx, masters, token)
	if err != nil {
		return nil, nil, err
	}
	s.towardMaster = uplink.Stable(client.Source)
	r, hash := s.record, token[strings.LastIndexByte(token, '.')+1:]
	// A rotation changes the hash.
	knowsCA := func(role host.Role) bool {
		return client.SharesCA(filepath.Join(s.host.CertDir(role), certs.ClusterCA+".crt"))
	}
	if s.again && r.CAHash != hash && (r.CAHash == "" || !knowsCA(host.Node) && !knowsCA(host.Master)) {
		return nil, nil, fmt.Errorf("this host is already %s of a cluster that it created or joined earlier. %s", describeHost(r), resetAdvice)
	}
	info, err := client.Describe(ctx)
	if err != nil {
		return nil, nil, err
	}
	joining := &preflight.Cluster{ClockOffset: time.Since(info.Now), Endpoints: slices.Clone(info.LiveMasters)}
	if r.Master && info.Role != enroll.MasterRole {
		return nil, nil, errors.New("this token admits only nodes: get one with `xebec token create --master`")
	}
	if r.Master && r.Completed && len(info.PeerURLs) > 0 && !slices.Contains(info.PeerURLs, phase.PeerURL(r.Address)) {
		return nil, nil, fmt.Errorf("this master was removed from the cluster, and cannot return with its old data. %s", resetAdvice)
	}
	if err := upgrade.CheckJoin(release.Running(), r.Master, info.Version, info.Format); err != nil {
		return nil, nil, err
	}
	for _, flag := range info.SharedFlags {
		if r.Master && !s.has(host.Master, flag) {
			return nil, nil, fmt.Errorf("the cluster's masters use --%s: copy that file to this host and give the flag here too", flag)
		}
	}
	for _, flags := range r.Flags {
		if info.Network != "" && info.Network != string(network.Auto) {
			flags.SetDefault("network", info.Network)
		}
		if info.Hardened {
			flags.SetDefault("profile", "hardened")
		}
		if info.ProxyMode != "" {
			flags.SetDefault("proxy-mode", info.ProxyMode)
		}
		if info.IPVSScheduler != "" {
			flags.SetDefault("ipvs-scheduler", info.IPVSScheduler)
		}
	}
	for _, f := range info.PodRanges.Families() {
		if bits := info.NodeCIDRBits[f]; bits != 0 && r.Master {
			r.Flags[host.Master].SetDefault("node-cidr-mask-size-"+strings.ToLower(string(f)), strconv.Itoa(bits))
		}
	}
	// Masters with different issuers reject one another's tokens.
	if r.Master && info.Issuer != "" && info.Issuer != issuerPrefix+phase.DefaultDomain {
		r.Flags[host.Master].SetDefault("service-account-issuer", info.Issuer)
	}
	if r.Master && info.APIAddress.IsValid() {
		r.Flags[host.Master].SetDefault("api-address", info.APIAddress.String())
		r.APIAddress, s.knownAPIAddress = cmp.Or(r.APIAddress, info.APIAddress), info.APIAddress
	}
	if err := s.useCluster(info.PodRanges, info.ServiceRanges, info.ClusterDomain); err != nil {
		return nil, nil, err
	}
	if err := s.detectNAT(client, info); err != nil {
		return nil, nil, err
	}
	s.certified = r.Address
	for _, h := range info.Hosts {
		if s.again && s.behindNAT() && h.Name == r.Name && info.PodRanges.Contains(h.Address) {
			s.certified = h.Address
		}
		if !s.again && r.Node && h.Name == r.Name && h.Address == r.Address {
			return nil, nil, fmt.Errorf("the cluster still lists this host from an earlier join: run `xebec remove %s` on a master, and then this command again", r.Name)
		}
		if own := slices.Contains(r.FormerAddresses, h.Address) || s.again && info.PodRanges.Contains(h.Address); h.Name != r.Name || !own {
			joining.Hosts = append(joining.Hosts, preflight.Host{Name: h.Name, Address: h.Address})
		}
	}
	// Only the peer ports of live masters are checked: a host may be joining to replace a dead one.
	for _, peer := range info.PeerURLs {
		u, err := url.Parse(peer)
		if err == nil && r.Master && slices.ContainsFunc(info.LiveMasters, func(m string) bool { return input.Host(m) == u.Hostname() }) {
			joining.Endpoints = append(joining.Endpoints, u.Host)
		}
	}
	joining.Endpoints = slices.DeleteFunc(joining.Endpoints, func(e string) bool { return input.Host(e) == r.Address.String() })
	if s.behindNAT() { // The masters may be behind a NAT too, and then it reaches only the addresses that it was given.
		joining.Endpoints, joining.BehindNAT = nil, true
	}
	if !s.again { // the services learn of later changes themselves, and new flags would restart them
		r.CAHash, r.Masters = hash, info.Masters
		r.PeerURLs = slices.DeleteFunc(info.PeerURLs, func(u string) bool { return u == phase.PeerURL(r.Address) })
		if r.Master {
			r.Masters = append(r.Masters, phase.APIAddress(r.Address))
			s.inheritCertificateSettings(info)
		} else { // A DNS name may still lead to the masters when they have moved.
			r.Masters = append(r.Masters, slices.DeleteFunc(masters, func(m string) bool {
				return slices.Contains(info.Masters, m) || net.ParseIP(input.Host(m)) != nil && !s.behindNAT()
			})...)
		}
	}
	return client, joining, nil
}

// inheritCertificateSettings gives a new master those of the cluster, as defaults that its own flags
// and configuration file override.
func (s *setup) inheritCertificateSettings(info enroll.Info) {
	flags := s.record.Flags[host.Master]
	flags.SetDefault("certificate-lifetime", info.Lifetime.String())
	if len(info.SANs) > 0 {
		flags.SetDefault("tls-san", strings.Join(info.SANs, ","))
	}
	s.CertificateLifetime = cmp.Or(s.CertificateLifetime, info.Lifetime)
	if len(s.TLSSANs) == 0 {
		s.TLSSANs = info.SANs
	}
}

func (s *setup) enroll(ctx context.Context, client *enroll.Client) error {
	r := s.record
	if r.Master {
		if err := client.JoinMaster(ctx, r.Name, r.Address, s.host.CertDir(host.Master)); err != nil {
			return err
		}
		if err := s.certifyMaster(); err != nil || !r.Node {
			return err
		}
	}
	return client.JoinNode(ctx, certs.Node{Name: r.Name, Address: s.certified}, s.host.CertDir(host.Node))
}

// printTolerance prints how the new master has changed the fault tolerance. It waits briefly for a
// pending promotion, so that the third master reports three voters.
func (s *setup) printTolerance(ctx context.Context) error {
	const promotionTimeout = 30 * time.Second
	k, err := s.client()
	if err != nil {
		return err
	}
	var masters []clusterapi.Master
	err = wait.Until(ctx, promotionTimeout, func(ctx context.Context) error {
		list, err := clusterapi.Masters(ctx, k)
		if err != nil {
			return err
		}
		masters = list
		if admin.QuorumOf(masters).PromotionDue() {
			return errors.New("a promotion is due")
		}
		return nil
	})
	if masters == nil {
		return err
	}
	_, err = fmt.Fprintf(s.progress, "\n%s\n", admin.QuorumOf(masters).Advice())
	return err
}
