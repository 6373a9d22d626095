// Command etcdconfig exposes etcd's own configuration parser, for the differential test of
// cmd/xebec/internal/etcdflags.
//
//	etcdconfig flags      prints etcd's flags as JSON
//	etcdconfig parse      reads one JSON request per line, and prints what each one means to etcd
//	etcdconfig etcd ...   is etcd itself
//
// etcd exits on some invalid input, and then so does "parse".
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"
	"time"
	_ "unsafe" // for go:linkname

	"go.etcd.io/etcd/client/pkg/v3/logutil"
	"go.etcd.io/etcd/client/pkg/v3/tlsutil"
	"go.etcd.io/etcd/client/pkg/v3/types"
	serverconfig "go.etcd.io/etcd/server/v3/config"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdmain"
)

// config mirrors the first fields of etcdmain.config, which is not exported. go.mod pins its
// version.
type config struct {
	embed.Config
	flags *flag.FlagSet
}

//go:linkname newConfig go.etcd.io/etcd/server/v3/etcdmain.newConfig
func newConfig() *config

//go:linkname parseConfig go.etcd.io/etcd/server/v3/etcdmain.(*config).parse
func parseConfig(c *config, args []string) error

//go:linkname parseRetention go.etcd.io/etcd/server/v3/embed.parseCompactionRetention
func parseRetention(mode, retention string) (time.Duration, error)

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: etcdconfig flags | parse | etcd ARGS")
	}
	var err error
	switch os.Args[1] {
	case "flags":
		err = printFlags()
	case "parse":
		err = serve()
	default:
		etcdmain.Main(os.Args[1:])
	}
	if err != nil {
		log.Fatal(err)
	}
}

func printFlags() error {
	var list []map[string]string
	newConfig().flags.VisitAll(func(f *flag.Flag) {
		list = append(list, map[string]string{"Name": f.Name, "Type": fmt.Sprintf("%T", f.Value), "Default": f.DefValue, "Usage": f.Usage})
	})
	return json.NewEncoder(os.Stdout).Encode(list)
}

func serve() error {
	requests, responses := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	os.Stdout = os.Stderr // for --log-outputs=stdout
	for requests.More() {
		var request struct{ Args, Env []string }
		if err := requests.Decode(&request); err != nil {
			return err
		}
		os.Clearenv()
		for _, entry := range request.Env {
			name, value, _ := strings.Cut(entry, "=")
			os.Setenv(name, value)
		}
		if err := responses.Encode(parse(request.Args)); err != nil {
			return err
		}
	}
	return nil
}

// parse returns the value of every setting by the name of its flag, or nil if etcd rejects the
// input.
func parse(args []string) map[string]string {
	defer func() { _ = recover() }() // etcd panics on some invalid values
	if newConfig().flags.Parse(args) != nil {
		return nil // parseConfig would exit, and a restart takes long
	}
	c := newConfig()
	defaultCluster := c.InitialCluster
	if parseConfig(c, args) != nil {
		return nil
	}
	// etcd does the following between parsing and starting the server.
	_, _ = c.UpdateDefaultClusterFromName(defaultCluster) // fails without a default route, which etcd only logs
	if c.AutoCompactionRetention == "" {
		c.AutoCompactionRetention = "0"
	}
	retention, err := parseRetention(c.AutoCompactionMode, c.AutoCompactionRetention)
	if err != nil {
		return nil
	}
	suites, err := tlsutil.GetCipherSuites(c.CipherSuites)
	if err != nil {
		return nil
	}
	cluster, err := types.NewURLsMap(c.InitialCluster)
	if err != nil || serverconfig.CheckDuplicateURL(cluster) {
		return nil
	}
	if c.DNSCluster == "" && len(c.DiscoveryCfg.Endpoints) == 0 && cluster[c.Name].String() != types.URLs(c.AdvertisePeerUrls).String() {
		return nil
	}

	values := map[string]string{}
	c.flags.VisitAll(func(f *flag.Flag) { values[f.Name] = f.Value.String() }) // most point into c.Config
	for name, value := range map[string]any{
		"listen-peer-urls":             types.URLs(c.ListenPeerUrls),
		"listen-client-urls":           types.URLs(c.ListenClientUrls),
		"listen-client-http-urls":      types.URLs(c.ListenClientHttpUrls),
		"listen-metrics-urls":          types.URLs(c.ListenMetricsUrls),
		"initial-advertise-peer-urls":  types.URLs(c.AdvertisePeerUrls),
		"advertise-client-urls":        types.URLs(c.AdvertiseClientUrls),
		"initial-cluster":              cluster,
		"initial-cluster-state":        c.ClusterState,
		"max-concurrent-streams":       c.MaxConcurrentStreams,
		"auto-compaction-retention":    int64(retention),
		"cipher-suites":                suites,
		"log-level":                    logutil.ConvertToZapLevel(c.LogLevel),
		"log-outputs":                  strings.Join(c.LogOutputs, ","),
		"cors":                         quoted(slices.Collect(maps.Keys(c.CORS))),
		"host-whitelist":               quoted(slices.Collect(maps.Keys(c.HostWhitelist))),
		"client-cert-allowed-cn":       quoted(c.ClientTLSInfo.AllowedCNs), // only in files
		"client-cert-allowed-hostname": quoted(c.ClientTLSInfo.AllowedHostnames),
		"peer-cert-allowed-cn":         quoted(c.PeerTLSInfo.AllowedCNs),
		"peer-cert-allowed-hostname":   quoted(c.PeerTLSInfo.AllowedHostnames),
	} {
		values[name] = fmt.Sprint(value)
	}
	return values
}

func quoted(list []string) string { return fmt.Sprintf("%q", slices.Sorted(slices.Values(list))) }
