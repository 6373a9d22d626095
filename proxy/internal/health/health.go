// Package health answers the health checks of load balancers, in kube-proxy's format.
//
// /livez fails while the proxy cannot write its rules, and /healthz also while the node is about to
// be deleted. The health check node port of a Service succeeds if the node has a ready endpoint.
package health

import (
	"encoding/json"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"k8s.io/client-go/tools/cache"
)

const (
	// syncTimeout is how long a sync may be pending before the proxy is unhealthy.
	syncTimeout = time.Minute
	// clientTimeout bounds each phase of a connection.
	clientTimeout = 10 * time.Second
)

// Check is the health check of a Service. With the zero value it has none.
type Check struct{ Port, LocalEndpoints int }

// Server serves all health ports of a node. Its methods must be called from one goroutine.
type Server struct {
	address string
	staged  map[cache.ObjectName]Check
	servers map[cache.ObjectName]*http.Server // the zero name is the node's own
	unbound map[cache.ObjectName]string       // addresses that are not open yet
	status  http.Handler
	serving sync.WaitGroup

	mu                    sync.Mutex // guards the rest against the handlers
	checks                map[cache.ObjectName]Check
	eligible              bool
	updated, pendingSince time.Time
}

// New returns a Server for the node's own address. If that is empty, it serves nothing.
func New(address string) *Server {
	s := &Server{
		address: address, staged: map[cache.ObjectName]Check{}, checks: map[cache.ObjectName]Check{},
		servers: map[cache.ObjectName]*http.Server{}, unbound: map[cache.ObjectName]string{},
	}
	if address != "" {
		s.unbound[cache.ObjectName{}] = address
	}
	return s
}

// statusName stands for the port of ServeStatus. No Service has this name.
var statusName = cache.ObjectName{Namespace: "status"}

// ServeStatus adds a further port of the node's own, which Listen opens like the others.
func (s *Server) ServeStatus(address string, handler http.Handler) {
	s.unbound[statusName], s.status = address, handler
}

// Close closes all ports.
func (s *Server) Close() {
	for name := range s.servers {
		s.stop(name)
	}
	s.serving.Wait()
}

// SetEligible says whether load balancers should use the node.
func (s *Server) SetEligible(eligible bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.eligible = eligible
}

// Set changes the check of a Service at the next SyncDone, when its rules are in place.
func (s *Server) Set(service cache.ObjectName, c Check) {
	if s.address != "" && service.Name != "" {
		s.staged[service] = c
	}
}

// SyncStarted records that the rules are behind the API.
func (s *Server) SyncStarted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingSince.IsZero() {
		s.pendingSince = time.Now()
	}
}

// SyncDone records that the rules are up to date. It reports whether there are new ports for Listen.
func (s *Server) SyncDone() (newPorts bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	newPorts = s.updated.IsZero()
	s.updated, s.pendingSince = time.Now(), time.Time{}
	host, _, _ := net.SplitHostPort(s.address) // Listen reports a bad address.
	for service, c := range s.staged {
		if c.Port != s.checks[service].Port {
			s.stop(service)
			if c.Port != 0 {
				s.unbound[service], newPorts = net.JoinHostPort(host, strconv.Itoa(c.Port)), true
			}
		}
		if s.checks[service] = c; c.Port == 0 {
			delete(s.checks, service)
		}
	}
	s.staged = map[cache.ObjectName]Check{}
	return newPorts
}

// Listen opens the ports that are not open. It returns the errors by Service, and those of the node's
// own ports under names of no Service. The next call tries those again.
func (s *Server) Listen() map[cache.ObjectName]error {
	failed := map[cache.ObjectName]error{}
	for name, address := range s.unbound {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			failed[name] = err
			continue
		}
		server := &http.Server{Handler: s.handler(name), ReadTimeout: clientTimeout, WriteTimeout: clientTimeout, MaxHeaderBytes: 16 << 10}
		s.servers[name] = server
		delete(s.unbound, name)
		s.serving.Go(func() { _ = server.Serve(listener) }) // Serve retries temporary errors, and ends with stop.
	}
	return failed
}

func (s *Server) stop(name cache.ObjectName) {
	if server := s.servers[name]; server != nil {
		_ = server.Close() // The port is released in any case.
	}
	delete(s.servers, name)
	delete(s.unbound, name)
}

func (s *Server) handler(service cache.ObjectName) http.Handler {
	if service == statusName {
		return s.status
	}
	if service.Name != "" {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			s.mu.Lock()
			count, healthy := s.checks[service].LocalEndpoints, s.healthy()
			s.mu.Unlock()
			w.Header().Set("X-Load-Balancing-Endpoint-Weight", strconv.Itoa(count))
			respond(w, healthy && count > 0, map[string]any{
				"service": map[string]string{"namespace": service.Namespace, "name": service.Name}, "localEndpoints": count, "serviceProxyHealthy": healthy,
			})
		})
	}
	mux := http.NewServeMux()
	for path, needsEligible := range map[string]bool{"/healthz": true, "/livez": false} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			s.mu.Lock()
			healthy, eligible, updated := s.healthy(), s.eligible, s.updated
			s.mu.Unlock()
			body := map[string]any{"lastUpdated": updated, "currentTime": time.Now(), "healthy": healthy}
			if needsEligible {
				body["nodeEligible"] = eligible
			}
			respond(w, healthy && (eligible || !needsEligible), body)
		})
	}
	return mux
}

func (s *Server) healthy() bool {
	return s.pendingSince.IsZero() || time.Since(s.pendingSince) < syncTimeout
}

func respond(w http.ResponseWriter, ok bool, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if !ok {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(body) // The client may be gone.
}
