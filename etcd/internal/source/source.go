// Package source implements follow.Source for a server of the etcd API, version 3.4 or later.
package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd/client"
	"github.com/xebec-io/xebec/internal/apis/storeclient"
	"github.com/xebec-io/xebec/internal/input"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// callTimeout bounds a unary call. It is longer than etcd's own timeout, which names the cause.
	callTimeout = 10 * time.Second
	// headStart is how long an endpoint has before the next one is tried too.
	headStart     = 200 * time.Millisecond
	parallelCalls = 64
	maxMessage    = 1<<31 - 1
)

// Remote is a source on the network. Its methods are documented at follow.Source.
type Remote struct {
	Config clientv3.Config
	Dir    string // takes a snapshot while it is read

	*member
	first int // the endpoint to try first; it moves on, because the last member may be at fault
	watch *watch
}

// member is the connection to one endpoint.
type member struct {
	client  *clientv3.Client
	cluster atomic.Uint64
}

func (r *Remote) Connect(ctx context.Context) (uint64, error) {
	var order []string
	for i := range r.Config.Endpoints {
		order = append(order, r.Config.Endpoints[(r.first+i)%len(r.Config.Endpoints)])
	}
	r.first++
	var taken atomic.Bool
	m, err := wait.First(ctx, headStart, order, func(ctx context.Context, endpoint string) (*member, error) {
		m, err := dial(ctx, r.Config, endpoint)
		if err == nil && taken.Swap(true) {
			return nil, errors.Join(errors.New("another endpoint was faster"), m.client.Close())
		}
		return m, err
	})
	if err != nil {
		return 0, fmt.Errorf("no member of the source serves reads (ENDPOINTS must be client URLs of another store, and mutual TLS needs --source-cert): %w", err)
	}
	r.member = m
	return m.cluster.Load(), nil
}

func dial(ctx context.Context, cfg clientv3.Config, endpoint string) (_ *member, err error) {
	m := &member{}
	cfg.Endpoints, cfg.MaxUnaryRetries = []string{endpoint}, 2 // the second after a new login
	cfg.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(m.intercept)}
	if m.client, err = storeclient.Connect(ctx, cfg); err != nil {
		return nil, err
	}
	if _, err := m.client.Get(ctx, "\x00", clientv3.WithCountOnly()); err != nil {
		return nil, errors.Join(fmt.Errorf("read from %s: %w", endpoint, explain(err)), m.client.Close())
	}
	return m, nil
}

// explain adds the remedy to an error of authorization.
func explain(err error) error {
	switch rpctypes.Error(err) {
	case rpctypes.ErrUserEmpty, rpctypes.ErrPermissionDenied, rpctypes.ErrUserNotFound:
		return fmt.Errorf("%w: give --source-user or --source-cert of a user with the role root", err)
	}
	return err
}

// intercept bounds every call, and fails it at once if the member that responded before is gone.
func (m *member) intercept(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	options = append([]grpc.CallOption{grpc.MaxCallRecvMsgSize(maxMessage)}, options...)
	if m.cluster.Load() != 0 {
		options = append(options, grpc.WaitForReady(false))
	}
	if err := invoke(ctx, method, request, response, conn, options...); err != nil {
		return err
	}
	if r, ok := response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		return m.checkCluster(r.GetHeader())
	}
	return nil
}

// checkCluster notices when gRPC has reconnected, and the address now leads elsewhere.
func (m *member) checkCluster(h *pb.ResponseHeader) error {
	if id := h.GetClusterId(); id != 0 && !m.cluster.CompareAndSwap(0, id) && m.cluster.Load() != id {
		return fmt.Errorf("cluster %x has responded in place of %x", id, m.cluster.Load())
	}
	return nil
}

func (r *Remote) Close() {
	r.stopWatch()
	r.client.Close()
}

func (r *Remote) Listening(ctx context.Context) string {
	found, _ := wait.First(ctx, 0, r.Config.Endpoints, func(ctx context.Context, endpoint string) (string, error) {
		network, address := "tcp", input.Authority(endpoint)
		if scheme, path, _ := strings.Cut(endpoint, ":"); scheme == "unix" || scheme == "unixs" {
			network, address = "unix", strings.TrimPrefix(path, "//")
		}
		conn, err := (&net.Dialer{Timeout: storeclient.DefaultDialTimeout}).DialContext(ctx, network, address)
		if err == nil {
			conn.Close()
		}
		return endpoint, err
	})
	return found
}

func (m *member) Range(ctx context.Context, r *kv.RangeRequest) (*kv.RangeResponse, error) {
	return client.New(m.client).Range(ctx, r)
}

func (m *member) Leases(ctx context.Context, known map[kv.LeaseID]int64) (map[kv.LeaseID]int64, error) {
	list, err := m.client.Leases(ctx)
	if err != nil {
		return nil, err
	}
	ttls := make(map[kv.LeaseID]int64, len(list.Leases))
	var mu sync.Mutex
	set := func(id clientv3.LeaseID, ttl int64) {
		mu.Lock()
		defer mu.Unlock()
		ttls[kv.LeaseID(id)] = ttl
	}
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(parallelCalls)
	for _, l := range list.Leases {
		if ttl, ok := known[kv.LeaseID(l.ID)]; ok {
			set(l.ID, ttl)
			continue
		}
		calls.Go(func() error {
			r, err := m.client.TimeToLive(ctx, l.ID)
			if err == nil && r.GrantedTTL > 0 { // Otherwise it has ended since.
				set(l.ID, r.GrantedTTL)
			}
			return err
		})
	}
	return ttls, calls.Wait()
}

func (m *member) AuthVersion(ctx context.Context) (string, error) {
	s, err := m.client.AuthStatus(ctx)
	if err == nil {
		return fmt.Sprint(s.Enabled, "/", s.AuthRevision), nil
	}
	if status.Code(err) != codes.Unimplemented { // etcd 3.4 lacks the call.
		return "", fmt.Errorf("read the source's authentication status: %w", explain(err))
	}
	users, err := m.client.UserList(ctx)
	if err != nil {
		return "", fmt.Errorf("list the source's users: %w", explain(err))
	}
	roles, err := m.client.RoleList(ctx)
	if err != nil {
		return "", fmt.Errorf("list the source's roles: %w", err)
	}
	if len(users.Users)+len(roles.Roles) > 0 {
		return "", nil
	}
	return "none", nil
}

func (m *member) Fences(ctx context.Context) ([]uint64, error) {
	return m.alarms(ctx, pb.AlarmType_CORRUPT)
}

func (m *member) alarms(ctx context.Context, kind pb.AlarmType) (ids []uint64, _ error) {
	list, err := m.client.AlarmList(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the source's alarms: %w", err)
	}
	for _, a := range list.Alarms {
		if a.Alarm == kind {
			ids = append(ids, a.MemberID)
		}
	}
	return ids, nil
}

func (m *member) SetFence(ctx context.Context, id uint64, raised bool) error {
	r := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: id}
	if raised {
		// Before 3.6, the end of one alarm ends the effect of both, until a member restarts.
		if full, err := m.alarms(ctx, pb.AlarmType_NOSPACE); err != nil || len(full) > 0 {
			return cmp.Or(err, errors.New("it has a NOSPACE alarm: make room or raise its quota, and run `etcdctl alarm disarm`"))
		}
		r.Action = pb.AlarmRequest_ACTIVATE
	}
	_, err := pb.NewMaintenanceClient(m.client.ActiveConnection()).Alarm(ctx, r)
	return explain(err)
}

// RejectsWrites revokes lease 0, which never exists.
func (m *member) RejectsWrites(ctx context.Context) (bool, error) {
	_, err := m.client.Revoke(ctx, clientv3.NoLease)
	if errors.Is(err, rpctypes.ErrCorrupt) || errors.Is(err, rpctypes.ErrLeaseNotFound) {
		return errors.Is(err, rpctypes.ErrCorrupt), nil
	}
	return false, err
}
