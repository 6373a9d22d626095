package enroll

import (
	"net"
	"net/http"
	"sync"

	"golang.org/x/time/rate"
	"k8s.io/utils/lru"
)

// Limits for the paths that need no credentials, in requests per second. The limit per source keeps
// one client from using up the total and starving the renewals of others.
const (
	totalRate, totalBurst   = 100, 200
	sourceRate, sourceBurst = 5, 30
	maxSources              = 4096
)

type limiter struct {
	total *rate.Limiter

	mu      sync.Mutex // makes the lookup and the insertion of a source one step
	sources *lru.Cache // *rate.Limiter by IP address
}

func newLimiter() *limiter {
	return &limiter{total: rate.NewLimiter(totalRate, totalBurst), sources: lru.New(maxSources)}
}

func (l *limiter) allow(source string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	own, ok := l.sources.Get(source)
	if !ok {
		own = rate.NewLimiter(sourceRate, sourceBurst)
		l.sources.Add(source, own)
	}
	return own.(*rate.Limiter).Allow() && l.total.Allow()
}

func (l *limiter) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		source, _, _ := net.SplitHostPort(r.RemoteAddr) // empty for an in-process request
		if !l.allow(source) {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "too many requests: try again in a moment", http.StatusTooManyRequests)
			return
		}
		next.ServeHTTP(w, r)
	})
}
