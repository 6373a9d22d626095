package rpc

import (
	"context"
	"encoding/json"
	"expvar"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/xebec-io/xebec/etcd/dbfile"
	"github.com/xebec-io/xebec/etcd/switchboard"
)

// newHTTP returns the HTTP/1 server. With monitorsOnly it serves only health and metrics, for
// dedicated monitoring ports.
func (s *Server) newHTTP(monitorsOnly bool) *http.Server {
	mux := http.NewServeMux()
	s.addHealth(mux)
	if s.cfg.Gatherer != nil {
		mux.Handle("GET /metrics", promhttp.HandlerFor(s.cfg.Gatherer, promhttp.HandlerOpts{}))
	}
	if !monitorsOnly {
		mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(w, http.StatusOK, version.Versions{
				Server: version.Version, Cluster: dbfile.StorageVersion, Storage: dbfile.StorageVersion,
			})
		})
		mux.Handle("GET /debug/vars", expvar.Handler())
	}
	if !monitorsOnly && !s.cfg.NoGateway {
		s.addGateway(mux)
	}
	if !monitorsOnly && s.cfg.Profiling {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
	return &http.Server{
		Handler:           s.admit(mux),
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		// Give handlers the same peer information as gRPC does.
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			p := &peer.Peer{Addr: conn.RemoteAddr(), LocalAddr: conn.LocalAddr()}
			if state := switchboard.Handshake(conn); state != nil {
				p.AuthInfo = credentials.TLSInfo{State: *state}
			}
			return peer.NewContext(ctx, p)
		},
	}
}

// admit controls access from browsers. As in etcd, Config.Origins is the CORS allowlist, and
// Config.Hosts is a Host header allowlist against DNS rebinding (CVE-2018-5702).
func (s *Server) admit(next http.Handler) http.Handler {
	anyOrigin, anyHost := allowsAll(s.cfg.Origins), allowsAll(s.cfg.Hosts)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p, _ := peer.FromContext(r.Context())
		if host := hostname(r.Host); !anyHost && p.AuthInfo == nil && !slices.Contains(s.cfg.Hosts, host) {
			s.cfg.Logger.Warn("refused a request for an unknown host", "host", host)
			http.Error(w, fmt.Sprintf("the host %q is not allowed: use TLS, or add it to --host-whitelist", host), http.StatusMisdirectedRequest)
			return
		}
		origin := r.Header.Get("Origin")
		if anyOrigin {
			origin = "*"
		}
		if anyOrigin || slices.Contains(s.cfg.Origins, origin) {
			w.Header().Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
			w.Header().Set("Access-Control-Allow-Origin", origin)
			w.Header().Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
		}
		if r.Method == http.MethodOptions {
			return
		}
		next.ServeHTTP(w, r)
	})
}

func allowsAll(list []string) bool { return len(list) == 0 || slices.Contains(list, "*") }

func hostname(hostPort string) string {
	if host, _, err := net.SplitHostPort(hostPort); err == nil {
		return host
	}
	return strings.Trim(hostPort, "[]")
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client is gone
}
