package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	etcdraft "go.etcd.io/raft/v3"

	"github.com/xebec-io/xebec/etcd/dbfile"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/etcd/switchboard"
	"github.com/xebec-io/xebec/internal/hexid"
)

// The peer port serves HTTP in addition to the raft transport. GET /members and GET /version are
// the same as in etcd. POST /members adds the member in the request, and then responds like GET.
const (
	membersPath      = "/members"
	etcdProbePath    = "/raft/probing" // only etcd serves it
	clusterHeader    = "X-Etcd-Cluster-ID"
	maxMembersBytes  = 1 << 20 // in a response
	maxNewcomerBytes = 64 << 10
)

var errEtcdPeer = errors.New("the members of a cluster must all be Xebec or all be etcd: remove this member with " +
	"`etcdctl member remove` if it was added, and move with `xebec store follow CLIENT-URLS` and `xebec store promote`")

// peerPorts returns the multiplexer of the peer listeners.
func (c *Config) peerPorts() *switchboard.Board {
	cfg := switchboard.Config{Logger: c.Logger}
	for _, l := range c.PeerListeners {
		cfg.Ports = append(cfg.Ports, switchboard.Port{Listener: l, TLS: c.PeerTLS})
	}
	for _, l := range c.PlainPeerListeners {
		cfg.Ports = append(cfg.Ports, switchboard.Port{Listener: l})
	}
	return switchboard.NewBoard(cfg)
}

// serveHTTP serves HTTP on the peer ports until ctx is cancelled.
func (m *Member) serveHTTP(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET "+membersPath, func(w http.ResponseWriter, _ *http.Request) { m.writeJSON(w, m.Members().Members) })
	mux.HandleFunc("POST "+membersPath, m.serveJoin)
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		m.writeJSON(w, version.Versions{Server: version.Version, Cluster: dbfile.StorageVersion, Storage: dbfile.StorageVersion})
	})
	mux.HandleFunc("/raft/", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != etcdProbePath { // which a joining Xebec member asks for too
			m.limitedLog.Warn("", "store: rejected request on the peer port", "remote", r.RemoteAddr, "path", r.URL.Path, "reason", errEtcdPeer.Error())
		}
		http.Error(w, errEtcdPeer.Error(), http.StatusNotImplemented)
	})
	server := &http.Server{
		Handler: mux, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 20 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(m.ports.HTTP()); ctx.Err() == nil {
		return fmt.Errorf("serve HTTP on the peer port: %w", err)
	}
	return nil
}

func (m *Member) serveJoin(w http.ResponseWriter, r *http.Request) {
	var newcomer membership.Member
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxNewcomerBytes)).Decode(&newcomer)
	if err == nil {
		newcomer.PeerURLs, err = membership.ParseURLs(newcomer.PeerURLs)
	}
	if err == nil && etcdraft.IsLocalMsgTarget(newcomer.ID) {
		err = fmt.Errorf("%x cannot be a member's ID", newcomer.ID)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	switch members, err := m.AdmitMember(r.Context(), newcomer.ID, newcomer.PeerURLs); {
	case errors.Is(err, membership.ErrNotFound): // a member with this ID was added and has been removed
		http.Error(w, err.Error(), http.StatusGone)
	case err != nil: // every other error may be temporary
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		m.writeJSON(w, members)
	}
}

func (m *Member) writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set(clusterHeader, hexid.ID(m.id.Cluster).String())
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // fails only if the client is gone
}
