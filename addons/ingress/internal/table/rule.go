package table

import (
	"net/netip"
	"time"
)

// Origin names the object that a rule was made from.
type Origin struct{ Kind, Namespace, Name string }

// Rule says what happens to a request or connection.
type Rule struct {
	Origin    Origin
	Status    int  // if not zero, every request gets this status
	HTTPSOnly bool // plain HTTP is redirected
	Filters   *Filters
	Backends  []Backend
	Timeout   time.Duration // for the whole request; zero is none
	Options   *Options
}

// Service names a port of a Service.
type Service struct{ Namespace, Name, Port string }

// Backend is one destination of a rule.
type Backend struct {
	Service Service
	Weight  int32
	Invalid bool // its share of the requests fails
	HTTP2   bool
	TLS     *BackendTLS
	Filters *Filters
}

// BackendTLS says how a backend's certificate is verified.
type BackendTLS struct {
	ID         string // equal for equal settings
	ServerName string
	CA         *CA      // nil for the system's
	Names      []string // DNS names or URIs, of which the certificate needs one; default ServerName
	Unverified bool
}

// Filters change a request or its response.
type Filters struct {
	Request, Response *HeaderChange
	Redirect          *Redirect
	Host              string
	Path              *PathChange
	Mirrors           []Mirror
	CORS              *CORS
}

// HeaderChange edits headers. The names are canonical.
type HeaderChange struct {
	Set, Add []Value
	Remove   []string
}

// PathChange replaces a path or a part of it.
type PathChange struct {
	Kind  PathChangeKind
	Value string
}

// PathChangeKind says what a PathChange replaces.
type PathChangeKind int

// The kinds. A Template replaces the whole path, and may refer to groups of the match's pattern.
const (
	FullPath PathChangeKind = iota
	Prefix
	Template
)

// Redirect answers with a location. Empty parts are taken from the request.
type Redirect struct {
	Status       int
	URL          string // the whole location, instead of the parts
	KeepURI      bool   // the request's path and query follow URL
	Scheme, Host string
	Port         int32
	Path         *PathChange
}

// Mirror copies a fraction of the requests to a backend.
type Mirror struct {
	Backend  Backend
	Fraction float64
}

// CORS is a policy for cross-origin requests. The lists are comma-separated, or "*".
type CORS struct {
	Origins                  []string
	Methods, Headers, Expose string
	Credentials              bool
	MaxAge                   int
}

// Options are the settings that only annotations of an Ingress give.
type Options struct {
	Allow, Deny    []netip.Prefix
	Users          map[string]string // password hashes; if not nil, basic authentication is required
	Realm          string
	MaxBody        int64
	ConnectTimeout time.Duration
	ReadTimeout    time.Duration // for the response header, and between reads of the body
	AppRoot        string
	Cookie         string // name of the affinity cookie
	CookieMaxAge   int
}
