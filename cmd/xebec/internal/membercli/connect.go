package membercli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/storeclient"
)

const (
	// requestTimeout bounds each request to a member that may be gone.
	requestTimeout = 5 * time.Second
	// changeTimeout bounds a membership change. It is longer than a member's own timeout.
	changeTimeout = time.Minute
)

// ThroughMaster reaches the masters' store through their API port.
func ThroughMaster(ctx context.Context, target access.Target) (*Store, error) {
	cluster, err := target.Connect(ctx)
	if err != nil {
		return nil, err
	}
	members, err := clusterapi.Masters(ctx, cluster.Client)
	if err != nil {
		return nil, err
	}
	apply := func(ctx context.Context, c clusterapi.Change) (uint64, error) {
		return clusterapi.Apply(ctx, cluster.Client, c)
	}
	return &Store{members: members, apply: apply, Close: func() error { return nil }}, nil
}

// ThroughEtcdAPI reaches any store that speaks the etcd API. It works without a quorum.
func ThroughEtcdAPI(ctx context.Context, config clientv3.Config) (*Store, error) {
	client, err := storeclient.Connect(ctx, config)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	list, err := client.MemberList(limited, clientv3.WithSerializable())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("ask for the members: %w", err), client.Close())
	}
	s := &Store{members: make([]clusterapi.Master, len(list.Members)), apply: etcdAPI{client}.apply, Close: client.Close}
	var wg sync.WaitGroup
	for i, m := range list.Members {
		s.members[i] = clusterapi.Master{ID: m.ID, Name: m.Name, Learner: m.IsLearner, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}
		wg.Go(func() { s.members[i].Report = etcdAPI{client}.report(ctx, m.ID, m.ClientURLs) })
	}
	wg.Wait()
	return s, nil
}

type etcdAPI struct{ *clientv3.Client }

func (c etcdAPI) report(ctx context.Context, id uint64, urls []string) *clusterapi.Report {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, url := range urls {
		if s, err := c.Status(ctx, url); err == nil && s.Header.MemberId == id {
			return &clusterapi.Report{ID: id, Leader: s.Leader, Revision: s.Header.Revision, NotReady: strings.Join(s.Errors, "; ")}
		}
	}
	return nil
}

func (c etcdAPI) apply(ctx context.Context, change clusterapi.Change) (id uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	add := c.MemberAddAsLearner
	switch change.Action {
	case clusterapi.Promote:
		_, err = c.MemberPromote(ctx, change.ID)
		return change.ID, err
	case clusterapi.Remove:
		_, err = c.MemberRemove(ctx, change.ID)
		return change.ID, err
	case clusterapi.AddVoter:
		add = c.MemberAdd
	}
	added, err := add(ctx, change.PeerURLs)
	if err != nil {
		return 0, err
	}
	return added.Member.ID, nil
}
