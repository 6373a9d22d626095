package master

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/upgrade/agent"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/pki"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// peerTimeout bounds a request to another master. It exceeds the two seconds that a master without a
// quorum needs to find out that it is not ready.
const peerTimeout = 4 * time.Second

func (m *master) serveSelf(w http.ResponseWriter, r *http.Request) { respond(w, m.report(r.Context())) }

func (m *master) report(ctx context.Context) *clusterapi.Report {
	report := &clusterapi.Report{Components: m.set.Statuses(), APIAddress: m.APIAddress, HoldsAPIAddress: m.announcer.Holds(m.APIAddress)}
	report.Build, report.Format = m.format.Build, m.activeFormat(ctx)
	report.PodRanges = [2]netip.Prefix{m.PodRange, m.SecondaryPodRange}
	if err := m.api.withdrawal.reason(); err != nil {
		report.NotReady, report.Withdrawn = err.Error(), true
	} else if m.store != nil && m.store.Leadership().Leader == 0 {
		report.NotReady = "the store has no leader"
	} else if err := m.api.Ready(ctx); err != nil {
		report.NotReady = err.Error()
	}
	if m.store != nil {
		s := m.store.Leadership() // Status can wait for the disk.
		report.ID, report.Leader, report.Revision = s.ID, s.Leader, int64(m.store.Revision())
		report.Epoch, report.LastIndex, report.LastTerm, report.Archive = int64(m.store.Epoch()), s.LastIndex, s.LastTerm, m.store.CurrentArchive()
		if err := m.store.CheckDisk(); err != nil {
			report.DiskStalled = err.Error()
		}
		for _, a := range m.store.Alarms() {
			report.Alarms = append(report.Alarms, clusterapi.Alarm{Kind: a.Kind.String(), Member: a.Member})
		}
		report.BacksUp, report.Backup = m.Backup != nil, m.store.BackupStatus()
	}
	return report
}

// members lists the masters, without their reports. It assumes that all serve the API on the same
// port.
func (m *master) members() []clusterapi.Master {
	members := []membership.Member{{Attributes: membership.Attributes{Name: m.Name}, PeerURLs: []string{m.url(m.PeerPort)}}}
	if m.store != nil {
		members = m.store.Members().Members
	}
	list := make([]clusterapi.Master, len(members))
	for i, member := range members {
		list[i] = clusterapi.Master{ID: member.ID, Name: member.Name, Learner: member.Learner, PeerURLs: member.PeerURLs, ClientURLs: member.ClientURLs}
		list[i].Address = m.apiAddressOf(member.PeerURLs...)
		if m.host != nil && m.host.Record.Moved() && m.store != nil && member.ID == m.store.ID() {
			list[i].Address = m.apiAddressOf(m.url(m.PeerPort)) // Without a quorum, the list keeps the old one.
		}
	}
	return list
}

func (m *master) serveMasters(w http.ResponseWriter, r *http.Request) {
	respond(w, m.masters(r.Context()))
}

// masters asks the other masters itself, because a workstation may reach only one of them.
func (m *master) masters(ctx context.Context) []clusterapi.Master {
	var self uint64
	if m.store != nil {
		self = m.store.ID()
	}
	list := m.members()
	var wg sync.WaitGroup
	for i := range list {
		entry := &list[i]
		wg.Go(func() {
			if entry.ID == self {
				entry.Report = m.report(ctx)
				return
			}
			var err error
			if entry.Report, err = m.askPeer(ctx, entry); err != nil {
				entry.Error = err.Error()
			}
		})
	}
	wg.Wait()
	return list
}

// othersHaveSpace reports whether the other masters have a quorum whose disks are not full.
func (m *master) othersHaveSpace(ctx context.Context) bool {
	var votes membership.Votes
	for _, other := range m.masters(ctx) {
		if !other.Learner {
			votes = votes.With(other.ID != m.store.ID() && other.Healthy() && !other.Report.DiskFull())
		}
	}
	return votes.Enough()
}

func (m *master) apiAddressOf(peerURLs ...string) string {
	for _, text := range peerURLs {
		if u, err := url.Parse(text); err == nil {
			return net.JoinHostPort(u.Hostname(), strconv.Itoa(int(m.APIPort)))
		}
	}
	return ""
}

func (m *master) askPeer(ctx context.Context, peer *clusterapi.Master) (*clusterapi.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	response, err := m.sendToPeer(ctx, http.MethodGet, peer.Address, clusterapi.SelfPath, nil)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", clusterapi.SelfPath, response.Status)
	}
	var report clusterapi.Report
	if err := json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&report); err != nil {
		return nil, err
	}
	if report.ID != peer.ID {
		return nil, errors.New("another store member responds at its address")
	}
	return &report, nil
}

// sendToPeer makes one request to the API port (host:port) of another master.
func (c Config) sendToPeer(ctx context.Context, method, address, path string, body io.Reader) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "https://"+address+path, body)
	if err != nil {
		return nil, err
	}
	config, err := c.peerAPITLS()
	if err != nil {
		return nil, err
	}
	return peerTransport(config).RoundTrip(request)
}

func peerTransport(config *tls.Config) *http.Transport {
	return &http.Transport{
		TLSClientConfig: config, DisableKeepAlives: true,
		DialContext: (&net.Dialer{Timeout: peerTimeout}).DialContext, TLSHandshakeTimeout: 3 * peerTimeout,
	}
}

// peerAPITLS returns a short-lived identity for one request to another master's API. None of the
// stored certificates will do: the API rejects the one for kubelets, and the administrator's may not
// be on this host.
func (c Config) peerAPITLS() (*tls.Config, error) {
	ca, err := pki.ReadAuthority(c.CertDir, certs.ClusterCA)
	if err != nil {
		return nil, err
	}
	pair, err := ca.Issue(pki.Subject{User: agent.MasterPrefix + c.Name, Groups: []string{authn.Masters}, Lifetime: 10 * time.Minute}, time.Now())
	if err != nil {
		return nil, err
	}
	own, err := pair.TLS()
	return &tls.Config{Certificates: []tls.Certificate{own}, RootCAs: ca.Pool(), ServerName: identity.APIServerName, MinVersion: tls.VersionTLS12}, err
}

func (m *master) serveChange(w http.ResponseWriter, r *http.Request) {
	var c clusterapi.Change
	if err := json.NewDecoder(io.LimitReader(r.Body, 1<<16)).Decode(&c); err != nil {
		http.Error(w, "read the change: "+err.Error(), http.StatusBadRequest)
		return
	}
	if err := m.change(r.Context(), &c); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	respond(w, c)
}

func (m *master) change(ctx context.Context, c *clusterapi.Change) (err error) {
	if m.store == nil {
		return errors.New("this master uses an external store: name that with --endpoints")
	}
	switch c.Action {
	case clusterapi.AddLearner, clusterapi.AddVoter:
		var added membership.Member
		added, _, err = m.store.AddMember(ctx, c.PeerURLs, c.Action == clusterapi.AddLearner)
		c.ID = added.ID
	case clusterapi.Promote:
		_, err = m.store.PromoteMember(ctx, c.ID)
	case clusterapi.Remove:
		_, err = m.store.RemoveMember(ctx, c.ID)
	default:
		err = fmt.Errorf("unknown action %q", c.Action)
	}
	return err
}

func respond(w http.ResponseWriter, body any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(body) // fails only if the client is gone
}
