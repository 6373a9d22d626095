package main

import (
	"strings"

	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/etcd/tlsfiles"
	"github.com/xebec-io/xebec/internal/apis/storeclient"
)

// storeClientFlags holds the connection flags of etcdctl.
type storeClientFlags struct {
	endpoints    []string
	user         string
	certificates tlsfiles.Files
}

func (f *storeClientFlags) add(set *pflag.FlagSet) {
	set.StringSliceVar(&f.endpoints, "endpoints", []string{"127.0.0.1:2379"}, "client addresses of the members to connect to")
	set.StringVar(&f.user, "user", "", "credentials for authentication, as name:password")
	set.StringVar(&f.certificates.Authority, "cacert", "", "CA bundle for verifying the members' certificates")
	set.StringVar(&f.certificates.Cert, "cert", "", "client certificate for connections to the members")
	set.StringVar(&f.certificates.Key, "key", "", "private key for --cert")
}

func (f *storeClientFlags) config() (clientv3.Config, error) {
	cfg := clientv3.Config{Endpoints: f.endpoints, DialTimeout: storeclient.DefaultDialTimeout}
	cfg.Username, cfg.Password, _ = strings.Cut(f.user, ":")
	if f.certificates.Authority == "" && f.certificates.Cert == "" {
		return cfg, nil
	}
	var err error
	cfg.TLS, err = f.certificates.Client()
	return cfg, err
}
