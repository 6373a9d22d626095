package etcd

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	etcdraft "go.etcd.io/raft/v3"

	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/hexid"
	"github.com/xebec-io/xebec/internal/wait"
)

// A joining member knows only its own peer URLs and those of some other members. It fetches the
// member list over HTTP from their peer port, and finds its ID by its URLs. The path and the
// response are the same as in etcd. With POST instead of GET, the cluster first adds the new
// member.
const (
	membersPath   = "/members"
	clusterHeader = "X-Etcd-Cluster-ID"
	maxMembers    = 1 << 20 // bytes in a response
	maxAsking     = 64 << 10
)

// serveHTTP serves joining members until ctx is cancelled.
func (m *Member) serveHTTP(ctx context.Context) error {
	mux := http.NewServeMux()
	tell := func(w http.ResponseWriter, members []membership.Member) {
		w.Header().Set(clusterHeader, hexid.ID(m.id.Cluster).String())
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(members) // fails only if the client is gone
	}
	mux.HandleFunc("GET "+membersPath, func(w http.ResponseWriter, _ *http.Request) { tell(w, m.Members().Members) })
	mux.HandleFunc("POST "+membersPath, func(w http.ResponseWriter, r *http.Request) {
		var newcomer membership.Member
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxAsking)).Decode(&newcomer)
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
		members, err := m.AdmitMember(r.Context(), newcomer.ID, newcomer.PeerURLs)
		if errors.Is(err, membership.ErrNotFound) { // a member with this ID was added and has been removed
			http.Error(w, err.Error(), http.StatusGone)
			return
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable) // every other error may be temporary
			return
		}
		tell(w, members)
	})
	server := &http.Server{
		Handler: mux, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 20 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
	}
	stop := context.AfterFunc(ctx, func() { server.Close() })
	defer stop()
	if err := server.Serve(m.ports.HTTP()); ctx.Err() == nil {
		return fmt.Errorf("serve members: %w", err)
	}
	return nil
}

// findCluster asks the cluster's members for this member's identity, and retries until one provides
// it or ctx is done.
func findCluster(ctx context.Context, cfg *Config) (identity, error) {
	method, urls := http.MethodPost, cfg.JoinURLs
	if len(urls) == 0 {
		method = http.MethodGet
		others, err := membership.ParseInitialCluster(cfg.InitialCluster, cfg.ClusterToken)
		if err != nil {
			return identity{}, err
		}
		for _, other := range others {
			if other.Name != cfg.Name {
				urls = append(urls, other.PeerURLs...)
			}
		}
	}
	transport := &http.Transport{TLSClientConfig: httpTLS(cfg.PeerClientTLS)}
	defer transport.CloseIdleConnections()
	client := &http.Client{Transport: transport, Timeout: 2 * cfg.requestTimeout()}
	// The joining member chooses its own ID, so that the cluster can recognize a retried request.
	newcomer := func() membership.Member {
		return membership.Member{ID: membership.NewID(cfg.PeerURLs, "", time.Now()), PeerURLs: cfg.PeerURLs}
	}
	own := newcomer()
	for {
		err := errors.New("the initial cluster has no other member")
		for _, url := range urls {
			var id identity
			if id, err = askMembers(ctx, client, method, url, own); err == nil {
				return id, nil
			}
			if errors.Is(err, membership.ErrNotFound) {
				own = newcomer()
			}
			cfg.Logger.Warn("cannot join yet", "url", url, "err", err)
		}
		if !wait.For(ctx, cfg.electionTimeout()) {
			return identity{}, fmt.Errorf("join the cluster: %w", errors.Join(context.Cause(ctx), err))
		}
	}
}

// httpTLS returns a copy of cfg that negotiates HTTP/1.1.
func httpTLS(cfg *tls.Config) *tls.Config {
	if cfg == nil {
		return nil
	}
	cfg = cfg.Clone()
	cfg.NextProtos = []string{"http/1.1"}
	return cfg
}

func askMembers(ctx context.Context, client *http.Client, method, url string, own membership.Member) (identity, error) {
	asking, err := json.Marshal(own)
	if err != nil {
		return identity{}, err
	}
	req, err := http.NewRequestWithContext(ctx, method, url+membersPath, bytes.NewReader(asking))
	if err != nil {
		return identity{}, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return identity{}, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusGone {
		return identity{}, fmt.Errorf("%s: %w", url, membership.ErrNotFound)
	}
	if resp.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		return identity{}, fmt.Errorf("%s answers %s: %s", url, resp.Status, bytes.TrimSpace(reason))
	}
	cluster, err := strconv.ParseUint(resp.Header.Get(clusterHeader), 16, 64)
	if err != nil {
		return identity{}, fmt.Errorf("%s does not tell its cluster's ID", url)
	}
	var members []membership.Member
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMembers)).Decode(&members); err != nil {
		return identity{}, fmt.Errorf("read the members from %s: %w", url, err)
	}
	for _, m := range members {
		if slices.Equal(m.PeerURLs, own.PeerURLs) {
			return identity{Member: m.ID, Cluster: cluster, Members: members}, nil
		}
	}
	return identity{Cluster: cluster, Members: members}, fmt.Errorf("%s %w %v: add it first (etcdctl member add)", url, errNotListed, own.PeerURLs)
}

// errNotListed means that the responding cluster does not, or no longer, list this member.
var errNotListed = errors.New("knows no member at")
