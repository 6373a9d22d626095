package membership

import (
	"cmp"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/types"
)

// NewID computes a member ID as etcd does: the first 8 bytes, big-endian, of the SHA-1 of the
// sorted peer URLs, the cluster token and, for a member that joins later, the time. The founding
// members therefore agree on all IDs without communicating. The time is in nanoseconds. With etcd's
// seconds, a member that is replaced within a second would get its removed ID again.
func NewID(peerURLs []string, token string, joined time.Time) uint64 {
	text := strings.Join(slices.Sorted(slices.Values(peerURLs)), "") + token
	if !joined.IsZero() {
		text += strconv.FormatInt(joined.UnixNano(), 10)
	}
	sum := sha1.Sum([]byte(text))
	return binary.BigEndian.Uint64(sum[:8])
}

// ClusterID computes a cluster's ID from its founding members, as etcd does.
func ClusterID(members []Member) uint64 {
	ids := make([]uint64, len(members))
	for i := range members {
		ids[i] = members[i].ID
	}
	slices.Sort(ids)
	var text []byte
	for _, id := range ids {
		text = binary.BigEndian.AppendUint64(text, id)
	}
	sum := sha1.Sum(text)
	return binary.BigEndian.Uint64(sum[:8])
}

// ParseInitialCluster parses etcd's --initial-cluster, "name=url,name=url,...", in which a repeated
// name has several URLs. It returns the founding members, sorted by ID.
func ParseInitialCluster(text, token string) ([]Member, error) {
	urls := map[string][]string{}
	for part := range strings.SplitSeq(text, ",") {
		if part == "" {
			continue
		}
		name, address, found := strings.Cut(part, "=")
		if !found || name == "" {
			return nil, fmt.Errorf("initial cluster: %q does not have the form name=url", part)
		}
		urls[name] = append(urls[name], address)
	}
	if len(urls) == 0 {
		return nil, errors.New("initial cluster: no members")
	}
	var members []Member
	owner := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(urls)) {
		peerURLs, err := ParseURLs(urls[name])
		if err != nil {
			return nil, fmt.Errorf("initial cluster: member %s: %w", name, err)
		}
		for _, u := range peerURLs {
			if other, taken := owner[u]; taken {
				return nil, fmt.Errorf("initial cluster: members %s and %s have the same URL %s", other, name, u)
			}
			owner[u] = name
		}
		members = append(members, Member{
			ID: NewID(peerURLs, token, time.Time{}), PeerURLs: peerURLs, Attributes: Attributes{Name: name},
		})
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return members, nil
}

// ParseURLs validates and sorts a list of URLs. As in etcd, each is http://host:port or
// https://host:port, or names a Unix socket: unix://PATH, or unixs://PATH with TLS.
func ParseURLs(list []string) ([]string, error) {
	urls, err := types.NewURLs(list)
	if err != nil {
		return nil, err
	}
	for _, u := range urls {
		if u.Host+u.Path == "" {
			return nil, fmt.Errorf("URL %q names no socket", &u)
		}
	}
	return slices.Compact(urls.StringSlice()), nil
}

// ParseClientURLs is the same as ParseURLs.
//
// Deprecated: Use ParseURLs.
func ParseClientURLs(list []string) ([]string, error) { return ParseURLs(list) }

// Addresses returns the host:port of each URL.
func Addresses(urls []string) []string {
	var out []string
	for _, text := range urls {
		if u, err := url.Parse(text); err == nil {
			out = append(out, u.Host)
		}
	}
	return out
}
