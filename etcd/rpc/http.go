package rpc

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"expvar"
	"fmt"
	"log/slog"
	"math"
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

// idleTimeout closes HTTP connections without requests. It is long, because etcd has none and some
// connection pools do not expect one.
const idleTimeout = 2 * time.Hour

// newHTTP returns the server for the HTTP connections of a port. Requests are cancelled with ctx.
func (s *Server) newHTTP(ctx context.Context, serves Protocols) *http.Server {
	mux := http.NewServeMux()
	s.addHealth(mux)
	if s.cfg.Gatherer != nil {
		mux.Handle("/metrics", promhttp.HandlerFor(s.cfg.Gatherer, promhttp.HandlerOpts{}))
	}
	var handler http.Handler = mux
	if serves&HTTP != 0 {
		s.addClientPaths(mux)
		handler = s.checkBrowser(mux)
	}
	if serves&GRPC != 0 {
		handler = s.withGRPC(handler)
	}
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true) // the switchboard terminates TLS
	return &http.Server{
		Handler:           handler,
		Protocols:         &protocols,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: int(min(cmp.Or(s.cfg.MaxStreams, 1<<14), math.MaxInt32))},
		ReadHeaderTimeout: 10 * time.Second,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
		BaseContext:       func(net.Listener) context.Context { return ctx },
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

// addClientPaths adds the paths that monitoring ports do not have.
func (s *Server) addClientPaths(mux *http.ServeMux) {
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, version.Versions{
			Server: version.Version, Cluster: dbfile.StorageVersion, Storage: dbfile.StorageVersion,
		})
	})
	mux.Handle("GET /debug/vars", expvar.Handler())
	if !s.cfg.NoGateway {
		s.addGateway(mux)
	}
	if s.cfg.Profiling {
		mux.HandleFunc("/debug/pprof/", pprof.Index)
		mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
		mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
		mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
		mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	}
}

// withGRPC serves the gRPC calls of clients that may mix them with other requests on one HTTP/2
// connection, such as proxies. It uses grpc-go's http.Handler, as etcd does on its TLS ports.
func (s *Server) withGRPC(next http.Handler) http.Handler {
	server := s.newGRPC()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			next.ServeHTTP(w, r)
			return
		}
		r = r.WithContext(r.Context()) // a copy
		r.TLS = tlsState(r)
		server.ServeHTTP(w, r)
	})
}

// tlsState returns the state of the request's connection, or nil if it is not encrypted.
func tlsState(r *http.Request) *tls.ConnectionState {
	p, _ := peer.FromContext(r.Context())
	if info, ok := p.AuthInfo.(credentials.TLSInfo); ok {
		return &info.State
	}
	return nil
}

// checkBrowser controls access from browsers. As in etcd, Config.Origins is the CORS allowlist, and
// Config.Hosts is a Host header allowlist against DNS rebinding (CVE-2018-5702).
func (s *Server) checkBrowser(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := hostname(r.Host); tlsState(r) == nil && !allows(s.cfg.Hosts, host) {
			s.rejections.Warn(host, "store: rejected request for a host that is not in --host-whitelist", "host", host, "remote", r.RemoteAddr)
			http.Error(w, fmt.Sprintf("the host %q is not allowed: use TLS, or add it to --host-whitelist", host), http.StatusMisdirectedRequest)
			return
		}
		origin := r.Header.Get("Origin")
		if allows(s.cfg.Origins, "*") {
			origin = "*"
		}
		if allows(s.cfg.Origins, origin) {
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

// allows reports whether an allowlist admits a value. An empty list and "*" admit all.
func allows(list []string, value string) bool {
	return len(list) == 0 || slices.Contains(list, "*") || slices.Contains(list, value)
}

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
