package master

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
)

// peersPath is where masters exchange a peerDirectory. It works without a quorum.
const peersPath = "/xebec/v1/peers"

// maxFoundURLs bounds the URLs that are tried for a member besides those of the member list.
const maxFoundURLs = 3

// peerDirectory is where one master believes the members of its store to be.
type peerDirectory struct {
	Cluster uint64              `json:"cluster,string"`
	URLs    map[uint64][]string `json:"urls"` // by member, the most likely first
}

// foundPeers has the URLs that other masters have reported and the member list lacked.
type foundPeers struct {
	mu   sync.Mutex
	urls map[uint64][]string
}

func (m *master) peerDirectory() peerDirectory {
	m.found.mu.Lock()
	defer m.found.mu.Unlock()
	d := peerDirectory{Cluster: m.store.ClusterID(), URLs: map[uint64][]string{}}
	for _, member := range m.store.Members().Members {
		d.URLs[member.ID] = slices.Concat(m.found.urls[member.ID], member.PeerURLs)
	}
	d.URLs[m.store.ID()] = []string{m.url(m.PeerPort)}
	return d
}

// learnPeers lets the store try the URLs of another master's directory. A wrong one does no harm,
// because the handshake of members checks their IDs.
func (m *master) learnPeers(d peerDirectory) error {
	if d.Cluster != m.store.ClusterID() {
		return errors.New("the masters have different stores")
	}
	m.found.mu.Lock()
	defer m.found.mu.Unlock()
	found := map[uint64][]string{}
	for _, member := range m.store.Members().Members {
		old := m.found.urls[member.ID]
		urls := slices.DeleteFunc(d.URLs[member.ID], func(url string) bool { return slices.Contains(member.PeerURLs, url) || slices.Contains(old, url) })
		urls = append(urls, old...)
		if found[member.ID] = urls[:min(len(urls), maxFoundURLs)]; len(urls) > 0 {
			m.store.SuggestPeerURLs(member.ID, found[member.ID])
		}
	}
	m.found.urls = found
	return nil
}

func (m *master) servePeers(r *http.Request) (any, error) {
	var theirs peerDirectory
	if err := json.NewDecoder(r.Body).Decode(&theirs); err != nil {
		return nil, err
	}
	if m.store == nil {
		return nil, errors.New("this master uses an external store")
	}
	return m.peerDirectory(), m.learnPeers(theirs)
}

// locatePeers exchanges directories with every master that it has an address for. The candidates
// (host:port) are unverified, so their failures are expected; the store reports a missing peer.
func (m *master) locatePeers(ctx context.Context, candidates []string) {
	ctx, cancel := context.WithTimeout(ctx, 3*peerTimeout)
	defer cancel()
	own := m.peerDirectory()
	for _, urls := range own.URLs {
		for _, url := range urls {
			candidates = append(candidates, m.apiAddressOf(url))
		}
	}
	body, _ := json.Marshal(own) // Its types cannot fail.
	var group sync.WaitGroup
	for _, address := range slices.Compact(slices.Sorted(slices.Values(candidates))) {
		group.Go(func() {
			response, err := m.sendToPeer(ctx, http.MethodPost, address, peersPath, bytes.NewReader(body))
			if err != nil {
				return
			}
			defer response.Body.Close()
			var theirs peerDirectory
			if json.NewDecoder(io.LimitReader(response.Body, maxKeysBytes)).Decode(&theirs) == nil {
				_ = m.learnPeers(theirs) // checkForSuccessor deals with another store.
			}
		})
	}
	group.Wait()
}
