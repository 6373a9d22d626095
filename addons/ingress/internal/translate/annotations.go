package translate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/xebec-io/xebec/addons/ingress/internal/htpasswd"
	"github.com/xebec-io/xebec/addons/ingress/internal/table"
)

const nginxPrefix = "nginx.ingress.kubernetes.io/"

// restricting has parts of the names of annotations that limit access or can do so. If such an
// annotation is invalid or not implemented, the Ingress answers 503 instead of being open.
var restricting = []string{
	"auth", "source-range", "snippet", "modsecurity", "owasp", "limit-", "rate-limit", "proxy-ssl-", "ssl-ciphers", "ssl-redirect",
	"middlewares", "tls.options", "whitelist", "allowlist", "denylist", "allow-http", "cors-allow-",
	"allow-list", "deny-list", "blacklist", "jwt", "policies", "plugins", "permanent-redirect", "temporal-redirect",
	"entrypoint", "pathmatcher", "access-control-policy",
	// Traefik 1
	"entry-point", "allowed-hosts", "ssl-temporary-redirect", "redirect-regex", "redirect.regex", "rule-type", "rule.type",
}

// annotations are the settings that the annotations of ingress-nginx and Traefik give.
type annotations struct {
	closed, canary, patterns, passthrough, http2 bool
	redirectToHTTPS, forceHTTPS                  bool

	backendTLS *table.BackendTLS
	filters    *table.Filters
	options    *table.Options
}

// annotationReader takes annotations out of a map, so that those left over are the unknown ones.
type annotationReader struct {
	*annotations
	c      *compiler
	unread map[string]string
}

func (c *compiler) annotations(all map[string]string) *annotations {
	a := &annotations{filters: &table.Filters{}, options: &table.Options{}}
	r := annotationReader{a, c, maps.Clone(all)}
	// Charts still set these with the prefix that all controllers once shared.
	for _, name := range []string{"ssl-redirect", "force-ssl-redirect", "proxy-body-size"} {
		if value, ok := r.unread["ingress.kubernetes.io/"+name]; ok {
			r.unread[nginxPrefix+name] = cmp.Or(r.unread[nginxPrefix+name], value)
			delete(r.unread, "ingress.kubernetes.io/"+name)
		}
	}
	r.readRouting()
	r.readBackend()
	r.readAccess()
	r.readCORS()
	r.readTraefik()
	for _, name := range slices.Sorted(maps.Keys(r.unread)) {
		if isForController(name) || name == "kubernetes.io/ingress.allow-http" && r.unread[name] != "true" {
			r.reject(name, "UnknownAnnotation", errors.New("it is not supported"))
		}
	}
	if a.passthrough && a.options.Users != nil {
		r.reject(nginxPrefix+"auth-type", "InvalidAnnotation", errors.New("it cannot be combined with ssl-passthrough"))
	}
	// Most Ingresses have neither, and there may be thousands.
	if reflect.ValueOf(*a.filters).IsZero() {
		a.filters = nil
	}
	if reflect.ValueOf(*a.options).IsZero() {
		a.options = nil
	}
	return a
}

func isForController(annotation string) bool {
	domain, _, _ := strings.Cut(annotation, "/")
	return strings.HasSuffix(domain, "ingress.kubernetes.io") || strings.HasPrefix(domain, "traefik.frontend.") || domain == "hub.traefik.io" ||
		slices.Contains([]string{"nginx.org", "nginx.com", "haproxy.org", "haproxy.com", "haproxy-ingress.github.io", "konghq.com", "projectcontour.io"}, domain)
}

func (r annotationReader) reject(name, reason string, err error) {
	if slices.ContainsFunc(restricting, func(part string) bool { return strings.Contains(strings.ToLower(name), part) }) {
		r.closed = true
		r.c.warn("AccessNotEnforced", "annotation %s may restrict access, so the Ingress answers 503 until it is corrected or removed: %v", name, err)
		return
	}
	r.c.warn(reason, "annotation %s is ignored: %v", name, err)
}

// read returns the parsed value of an annotation, or otherwise if it is absent or invalid.
func read[T any](r annotationReader, name string, otherwise T, parse func(string) (T, error)) T {
	raw, ok := r.unread[nginxPrefix+name]
	if !ok {
		return otherwise
	}
	delete(r.unread, nginxPrefix+name)
	value, err := parse(strings.TrimSpace(raw))
	if err != nil {
		r.reject(nginxPrefix+name, "InvalidAnnotation", err)
		return otherwise
	}
	return value
}

var groupReference = regexp.MustCompile(`\$(\d)`)

func (r annotationReader) readRouting() {
	if r.canary = read(r, "canary", false, strconv.ParseBool); r.canary {
		r.c.warn("UnsupportedValue", "a canary Ingress gets no traffic: use an HTTPRoute with weights")
	}
	r.patterns = read(r, "use-regex", false, strconv.ParseBool)
	if target := read(r, "rewrite-target", "", rewriteTarget); target != "" {
		r.patterns = true
		r.filters.Path = &table.PathChange{Kind: table.Template, Value: groupReference.ReplaceAllString(target, "$${$1}")}
	}
	r.redirectToHTTPS = read(r, "ssl-redirect", true, strconv.ParseBool)
	r.forceHTTPS = read(r, "force-ssl-redirect", false, strconv.ParseBool)
	r.passthrough = read(r, "ssl-passthrough", false, strconv.ParseBool)
	r.options.AppRoot = read(r, "app-root", "", location)
	for _, kind := range []table.Redirect{{URL: "permanent-redirect", Status: 301}, {URL: "temporal-redirect", Status: 302}} {
		status := read(r, kind.URL+"-code", kind.Status, between(300, 308))
		if to := read(r, kind.URL, "", redirectTarget); to != "" {
			base, keep := strings.CutSuffix(to, "$request_uri")
			r.filters.Redirect = &table.Redirect{URL: base, KeepURI: keep, Status: status}
		}
	}
}

func (r annotationReader) readBackend() {
	protocol := read(r, "backend-protocol", "HTTP", oneOf("HTTP", "HTTPS", "GRPC", "GRPCS"))
	r.http2 = strings.HasPrefix(protocol, "GRPC")
	if strings.HasSuffix(protocol, "S") {
		r.backendTLS = &table.BackendTLS{ID: "unverified", Unverified: true}
	}
	r.filters.Host = read(r, "upstream-vhost", "", literal)
	if prefix := read(r, "x-forwarded-prefix", "", literal); prefix != "" {
		r.filters.Request = &table.HeaderChange{Set: []table.Value{{Name: "X-Forwarded-Prefix", Value: prefix}}}
	}
	const year = 365 * 24 * 3600
	r.options.MaxBody = read(r, "proxy-body-size", 0, size)
	r.options.ConnectTimeout = time.Duration(read(r, "proxy-connect-timeout", 0, between(1, year))) * time.Second
	r.options.ReadTimeout = time.Duration(read(r, "proxy-read-timeout", 0, between(1, year))) * time.Second
	// The proxy never buffers, so these ask for what it does anyway.
	read(r, "proxy-buffering", "", oneOf("off"))
	read(r, "proxy-request-buffering", "", oneOf("off"))
	if read(r, "affinity", "", oneOf("cookie")) != "" {
		r.options.Cookie = read(r, "session-cookie-name", "INGRESSCOOKIE", func(s string) (string, error) {
			return s, (&http.Cookie{Name: s}).Valid()
		})
		r.options.CookieMaxAge = read(r, "session-cookie-max-age", read(r, "session-cookie-expires", 0, between(0, 10*year)), between(0, 10*year))
	}
}

func (r annotationReader) readAccess() {
	r.options.Allow = read(r, "allowlist-source-range", read(r, "whitelist-source-range", nil, ranges), ranges)
	r.options.Deny = read(r, "denylist-source-range", nil, ranges)
	if read(r, "auth-type", "", oneOf("basic")) == "" {
		return
	}
	r.options.Realm = read(r, "auth-realm", "", literal)
	format := read(r, "auth-secret-type", "auth-file", oneOf("auth-file", "auth-map"))
	r.options.Users = read(r, "auth-secret", nil, func(name string) (map[string]string, error) {
		name = strings.TrimPrefix(name, r.c.from.Namespace+"/")
		if strings.Contains(name, "/") {
			return nil, errors.New("the Secret must be in the namespace of the Ingress")
		}
		return parseSecret(r.c, Key{Secret, r.c.from.Namespace, name}, format, func(data map[string][]byte) (map[string]string, error) {
			if format == "auth-file" {
				keepOnly(data, "auth")
				return htpasswd.Parse(string(data["auth"]))
			}
			var lines strings.Builder
			for _, user := range slices.Sorted(maps.Keys(data)) {
				fmt.Fprintf(&lines, "%s:%s\n", user, data[user])
			}
			return htpasswd.Parse(lines.String())
		})
	})
	if r.options.Users == nil && !r.closed {
		r.reject(nginxPrefix+"auth-type", "InvalidAnnotation", errors.New("auth-secret is missing"))
	}
}

// readCORS has the defaults of ingress-nginx.
func (r annotationReader) readCORS() {
	enabled := read(r, "enable-cors", false, strconv.ParseBool)
	policy := &table.CORS{
		Origins:     commaList(read(r, "cors-allow-origin", "*", literal)),
		Methods:     read(r, "cors-allow-methods", "GET, PUT, POST, DELETE, PATCH, OPTIONS", literal),
		Headers:     read(r, "cors-allow-headers", "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization", literal),
		Expose:      read(r, "cors-expose-headers", "", literal),
		Credentials: read(r, "cors-allow-credentials", true, strconv.ParseBool),
		MaxAge:      read(r, "cors-max-age", 1728000, between(0, 1<<30)),
	}
	// nginx sends a literal star, with which browsers refuse credentials. We echo the origin.
	policy.Credentials = policy.Credentials && !slices.Contains(policy.Origins, "*")
	if enabled {
		r.filters.CORS = policy
	}
}

func literal(s string) (string, error) {
	if strings.Contains(s, "$") || !httpguts.ValidHeaderFieldValue(s) {
		return "", fmt.Errorf("%q has an nginx variable or a control character", s)
	}
	return s, nil
}

func location(s string) (string, error) {
	_, parseErr := url.ParseRequestURI(s)
	_, err := literal(s)
	return s, cmp.Or(err, parseErr)
}

func redirectTarget(s string) (string, error) {
	base, keep := strings.CutSuffix(s, "$request_uri")
	if keep && base == "/" { // //host would leave the site
		return "", errors.New("$request_uri starts with a slash already")
	}
	_, err := location(base)
	return s, err
}

func rewriteTarget(s string) (string, error) {
	if strings.Contains(s, "://") || strings.ContainsAny(groupReference.ReplaceAllString(s, ""), "$?") {
		return "", fmt.Errorf("%q is not a path with the groups $1 to $9", s)
	}
	return s, nil
}

func oneOf(choices ...string) func(string) (string, error) {
	return func(s string) (string, error) {
		if i := slices.IndexFunc(choices, func(c string) bool { return strings.EqualFold(c, s) }); i >= 0 {
			return choices[i], nil
		}
		return "", fmt.Errorf("%q is not one of %s", s, strings.Join(choices, ", "))
	}
}

func between(least, most int) func(string) (int, error) {
	return func(s string) (int, error) {
		n, err := strconv.Atoi(s)
		if err != nil || n < least || n > most {
			return 0, fmt.Errorf("%q is not a number from %d to %d", s, least, most)
		}
		return n, nil
	}
}

func size(s string) (int64, error) {
	shift, digits := 0, strings.ToLower(s)
	for i, suffix := range []string{"k", "m", "g"} {
		if rest, ok := strings.CutSuffix(strings.ToLower(s), suffix); ok {
			shift, digits = 10*(i+1), rest
		}
	}
	n, err := strconv.ParseUint(digits, 10, 62-shift)
	if err != nil {
		return 0, fmt.Errorf("%q is not a size such as 8m", s)
	}
	return int64(n) << shift, nil
}

func ranges(s string) (list []netip.Prefix, err error) {
	for _, item := range commaList(s) {
		if address, err := netip.ParseAddr(item); err == nil {
			item = fmt.Sprint(item, "/", address.BitLen())
		}
		prefix, err := netip.ParsePrefix(item)
		if err != nil {
			return nil, fmt.Errorf("%q is not an address or CIDR", item)
		}
		list = append(list, prefix)
	}
	if len(list) == 0 {
		return nil, errors.New("the list is empty")
	}
	return list, nil
}

func commaList(s string) []string {
	return strings.Fields(strings.ReplaceAll(s, ",", " "))
}
