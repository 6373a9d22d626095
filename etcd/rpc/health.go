package rpc

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/store"
)

// healthTime is the timeout of a health check.
const healthTime = 5 * time.Second

// healthCheck is one named check of a member.
type healthCheck struct {
	name string
	ok   func(context.Context, *etcd.Member) error
}

// The checks of /livez, whose failure means that a restart may help, and of /readyz, whose failure
// means that clients should use another member. The names are etcd's, except for disk.
var (
	live  = []healthCheck{{"serializable_read", readLocal}}
	ready = []healthCheck{
		{"data_corruption", notCorrupt}, {"serializable_read", readLocal}, {"linearizable_read", readLinear}, {"non_learner", notLearner},
		{"disk", func(_ context.Context, m *etcd.Member) error { return m.CheckDisk() }},
	}
)

func readLocal(ctx context.Context, m *etcd.Member) error { return read(ctx, m, true) }

func readLinear(ctx context.Context, m *etcd.Member) error {
	if m.Leadership().Leader == 0 {
		return kv.ErrNoLeader
	}
	return read(ctx, m, false)
}

// read performs a Range, as a client would.
func read(ctx context.Context, m *etcd.Member, serializable bool) error {
	if !serializable && m.LeftBehind() {
		return errDiskStalled
	}
	_, err := m.Range(ctx, &kv.RangeRequest{Span: kv.Span{Key: []byte("health")}, CountOnly: true, Serializable: serializable})
	if serializable && errors.Is(err, store.ErrIncomplete) {
		return nil // A liveness probe must not interrupt the copy.
	}
	return err
}

func notCorrupt(_ context.Context, m *etcd.Member) error {
	if slices.ContainsFunc(m.Alarms(), func(a etcd.Alarm) bool { return a.Kind == etcd.AlarmCorrupt }) {
		return errors.New("alarm activated: CORRUPT")
	}
	return nil
}

func notLearner(_ context.Context, m *etcd.Member) error {
	if m.Learner() {
		return errors.New("not supported for learner")
	}
	return nil
}

// addHealth adds the health endpoints for monitors and load balancers. They need no authentication.
func (s *Server) addHealth(mux *http.ServeMux) {
	mux.HandleFunc("GET /health", s.health)
	for path, checks := range map[string][]healthCheck{"livez": live, "readyz": ready} {
		mux.HandleFunc("GET /"+path, func(w http.ResponseWriter, r *http.Request) {
			excluded, allowed := r.URL.Query()["exclude"], r.URL.Query()["allowlist"]
			s.serveChecks(w, r, path, slices.DeleteFunc(slices.Clone(checks), func(c healthCheck) bool {
				return slices.Contains(excluded, c.name) || len(allowed) > 0 && !slices.Contains(allowed, c.name)
			}))
		})
		for _, c := range checks {
			mux.HandleFunc("GET /"+path+"/"+c.name, func(w http.ResponseWriter, r *http.Request) {
				s.serveChecks(w, r, path, []healthCheck{c})
			})
		}
	}
}

// serveChecks runs the checks and responds with "ok". It lists the individual results on failure
// or with ?verbose.
func (s *Server) serveChecks(w http.ResponseWriter, r *http.Request, path string, checks []healthCheck) {
	ctx, cancel := context.WithTimeout(r.Context(), healthTime)
	defer cancel()
	var report strings.Builder
	failed := false
	for _, c := range checks {
		err := c.ok(ctx, s.cfg.Member)
		s.metrics.checked(path, c.name, err == nil)
		if err != nil {
			failed = true
			fmt.Fprintf(&report, "[-]%s failed: %v\n", c.name, err)
			continue
		}
		fmt.Fprintf(&report, "[+]%s ok\n", c.name)
	}
	if failed {
		s.cfg.Logger.Warn("store: health check failed", "path", "/"+path, "reason", report.String())
		http.Error(w, report.String(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		fmt.Fprint(w, report.String())
	}
	fmt.Fprintln(w, "ok")
}

// health serves etcd's older /health endpoint. A member is healthy if no alarm is active, other
// than those in ?exclude, and a read succeeds. The read is linearizable, and so needs a leader with
// a quorum, unless ?serializable=true.
func (s *Server) health(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), healthTime)
	defer cancel()
	reason := s.healthFailure(ctx, r.URL.Query()["exclude"], r.URL.Query().Get("serializable") == "true")
	s.metrics.health(reason == "")
	answer := struct {
		Health string `json:"health"`
		Reason string `json:"reason"`
	}{"true", reason}
	code := http.StatusOK
	if reason != "" {
		answer.Health, code = "false", http.StatusServiceUnavailable
		s.cfg.Logger.Warn("store: health check failed", "path", "/health", "reason", reason)
	}
	writeJSON(w, code, answer)
}

func (s *Server) healthFailure(ctx context.Context, excluded []string, serializable bool) string {
	m := s.cfg.Member
	for _, a := range m.Alarms() {
		if kind := pb.AlarmType(a.Kind).String(); !slices.Contains(excluded, kind) {
			return "ALARM " + kind
		}
	}
	if m.Leadership().Leader == 0 && !serializable {
		return "RAFT NO LEADER"
	}
	if err := read(ctx, m, serializable); err != nil {
		return "RANGE ERROR:" + statusOf(err).Error()
	}
	return ""
}
