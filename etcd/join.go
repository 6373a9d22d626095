package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/xebec-io/xebec/etcd/internal/datadir"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/raftnode/transport"
)

// A joining member knows only its own peer URLs and those of some other members. It fetches the
// member list from their peer port, and finds its ID by its URLs. With Config.JoinURLs it first
// asks the cluster to add it.

// findCluster asks the cluster's members for this member's identity, and retries until one provides
// it or ctx is done.
func findCluster(ctx context.Context, cfg *Config) (datadir.Identity, error) {
	urls, err := cfg.joinTargets(ctx)
	if err != nil {
		return datadir.Identity{}, err
	}
	log := loglimit.New(cfg.Logger)
	// The joining member chooses its own ID, so that the cluster can recognize a retried request.
	proposedID := membership.NewID(cfg.PeerURLs, "", time.Now())
	for {
		for _, peer := range urls {
			var id datadir.Identity
			if id, err = joinThrough(ctx, cfg, peer, proposedID); err == nil {
				return id, nil
			}
			if errors.Is(err, errEtcdPeer) {
				return id, err
			}
			if errors.Is(err, membership.ErrNotFound) {
				proposedID = membership.NewID(cfg.PeerURLs, "", time.Now())
			}
			log.Warn(peer, "store: cannot join yet", "url", peer, "err", err)
		}
		if !wait.For(ctx, cfg.electionTimeout()) {
			return datadir.Identity{}, fmt.Errorf("join the cluster: %w", errors.Join(context.Cause(ctx), err))
		}
	}
}

// joinTargets returns the peer URLs to ask. It goes by URL and not by name, because several members
// may have the same name.
func (c *Config) joinTargets(ctx context.Context) ([]string, error) {
	if len(c.JoinURLs) > 0 {
		return c.JoinURLs, nil
	}
	members, err := membership.ParseInitialCluster(c.InitialCluster, c.ClusterToken)
	if err != nil {
		return nil, err
	}
	var urls []string
	for _, m := range members {
		urls = append(urls, c.othersOf(ctx, m.PeerURLs)...)
	}
	if len(urls) == 0 {
		return nil, fmt.Errorf("join the cluster: the initial cluster %q has no other member: list the running members, "+
			"or start a new cluster with --initial-cluster-state new", c.InitialCluster)
	}
	return urls, nil
}

// joinThrough makes one attempt to learn this member's identity from a peer.
func joinThrough(ctx context.Context, cfg *Config, peer string, proposedID uint64) (datadir.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*cfg.requestTimeout())
	defer cancel()
	id, err := requestMembers(ctx, cfg, peer, nil)
	if err != nil {
		return datadir.Identity{}, err
	}
	if err := checkNotEtcd(ctx, cfg, peer); err != nil {
		return datadir.Identity{}, err
	}
	own, err := findByURLs(ctx, id.Members, cfg.PeerURLs)
	if len(cfg.JoinURLs) > 0 {
		newcomer := membership.Member{ID: proposedID, PeerURLs: cfg.PeerURLs}
		if own != nil { // the leader recognizes the member to replace only by the same spelling
			newcomer.PeerURLs = own.PeerURLs
		}
		if id, err = requestMembers(ctx, cfg, peer, &newcomer); err != nil {
			return datadir.Identity{}, err
		}
		own, err = findByURLs(ctx, id.Members, newcomer.PeerURLs)
	}
	if own == nil {
		return datadir.Identity{}, errors.Join(fmt.Errorf("%s knows no member at %v: add it first (etcdctl member add)", peer, cfg.PeerURLs), err)
	}
	id.Member = own.ID
	return id, nil
}

func checkNotEtcd(ctx context.Context, cfg *Config, peer string) error {
	resp, err := sendPeerRequest(ctx, cfg, peer, etcdProbePath, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return fmt.Errorf("%s is an etcd, and %w", peer, errEtcdPeer)
	}
	return nil
}

// requestMembers returns a peer's cluster ID and member list. If newcomer is not nil, the peer adds
// it first.
func requestMembers(ctx context.Context, cfg *Config, peer string, newcomer *membership.Member) (datadir.Identity, error) {
	resp, err := sendPeerRequest(ctx, cfg, peer, membersPath, newcomer)
	if err != nil {
		return datadir.Identity{}, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusGone {
		return datadir.Identity{}, fmt.Errorf("%s: %w", peer, membership.ErrNotFound)
	}
	if resp.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(resp.Body, 1024))
		return datadir.Identity{}, fmt.Errorf("%s responded with %s: %s", peer, resp.Status, bytes.TrimSpace(reason))
	}
	var id datadir.Identity
	if id.Cluster, err = strconv.ParseUint(resp.Header.Get(clusterHeader), 16, 64); err != nil {
		return datadir.Identity{}, fmt.Errorf("%s responded without a cluster ID: is it a peer URL?", peer)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxMembersBytes)).Decode(&id.Members); err != nil {
		return datadir.Identity{}, fmt.Errorf("read the members from %s: %w", peer, err)
	}
	return id, nil
}

func sendPeerRequest(ctx context.Context, cfg *Config, peer, path string, newcomer *membership.Member) (*http.Response, error) {
	method, body := http.MethodGet, new(bytes.Buffer)
	if newcomer != nil {
		method = http.MethodPost
		if err := json.NewEncoder(body).Encode(newcomer); err != nil {
			return nil, err
		}
	}
	// The scheme of the peer's URL matters only to Dial, which also does TLS.
	target := url.URL{Scheme: "http", Host: "localhost", Path: path}
	if u, err := url.Parse(peer); err == nil && u.Host != "" {
		target.Host = u.Host
	}
	req, err := http.NewRequestWithContext(ctx, method, target.String(), body)
	if err != nil {
		return nil, err
	}
	client := http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return transport.Dial(ctx, peer, cfg.PeerClientTLS)
	}}
	resp, err := client.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("request the members from %s: %w", peer, err)
	}
	return resp, nil
}
