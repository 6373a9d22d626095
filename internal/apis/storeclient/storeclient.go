// Package storeclient connects commands to a store that speaks the etcd API.
//
// By default, etcd's client waits forever for a member that is down, and reports the cause only in
// its own log. A command must fail instead, and say why.
package storeclient

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// DefaultDialTimeout is how long a command waits for the first response from a member.
const DefaultDialTimeout = 5 * time.Second

// A call fails if its member is silent for keepAliveTime and then ignores a ping.
const (
	keepAliveTime    = 30 * time.Second
	keepAliveTimeout = 10 * time.Second
)

// Connect returns a client that does not log. It fails unless one of the endpoints responds within
// cfg.DialTimeout, or DefaultDialTimeout if that is zero. The cluster does not need a leader.
func Connect(ctx context.Context, cfg clientv3.Config) (*clientv3.Client, error) {
	cfg.Logger = zap.NewNop()
	cfg.DialKeepAliveTime, cfg.DialKeepAliveTimeout = keepAliveTime, keepAliveTimeout
	if cfg.DialTimeout == 0 {
		cfg.DialTimeout = DefaultDialTimeout
	}
	endpoints := strings.Join(cfg.Endpoints, ",")
	if err := probe(ctx, cfg); err != nil {
		return nil, fmt.Errorf("connect to %s; check the endpoints and certificates: %w", endpoints, err)
	}
	client, err := clientv3.New(cfg)
	if err != nil {
		return nil, fmt.Errorf("log in to %s: %w", endpoints, err)
	}
	return client, nil
}

// probe waits for any response from a member. It uses gRPC directly and does not log in, because
// the methods of etcd's client replace the cause of a timeout with the context's error.
func probe(ctx context.Context, cfg clientv3.Config) error {
	cfg.Username, cfg.Password = "", ""
	client, err := clientv3.New(cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, cfg.DialTimeout)
	defer cancel()
	health := grpc_health_v1.NewHealthClient(client.ActiveConnection())
	_, err = health.Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.WaitForReady(true))
	if s := status.Convert(err); s.Code() == codes.DeadlineExceeded || s.Code() == codes.Canceled {
		return errors.New(strings.TrimPrefix(s.Message(), "latest balancer error: "))
	}
	return nil
}
