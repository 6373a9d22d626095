package translate

import (
	"errors"
	"maps"
	"slices"
	"strings"
)

// Traefik ignores case in the names that follow this prefix.
const traefikPrefix = "traefik.ingress.kubernetes.io/"

// readTraefik takes the annotations that confine a Traefik router to TLS or to some entry points.
// Only web and websecure are taken to be the public ports 80 and 443. An entry point with any other
// name may be a private one.
func (r annotationReader) readTraefik() {
	for _, name := range slices.Sorted(maps.Keys(r.unread)) {
		setting, ok := strings.CutPrefix(strings.ToLower(name), traefikPrefix+"router.")
		if !ok {
			continue
		}
		switch value := r.unread[name]; {
		case setting == "entrypoints":
			switch entryPoints := commaList(value); {
			case slices.Contains(entryPoints, "web"):
			case slices.Contains(entryPoints, "websecure"):
				r.forceHTTPS = true
			default:
				r.reject(name, "InvalidAnnotation", errors.New("only the entry points web and websecure are supported"))
			}
		case setting == "tls":
			r.forceHTTPS = r.forceHTTPS || !strings.EqualFold(value, "false")
		case strings.HasPrefix(setting, "tls."):
			r.forceHTTPS = true // any of these turns TLS on, but is not supported itself
			continue
		case setting == "pathmatcher" && value == "PathPrefix": // the default
		default:
			continue
		}
		delete(r.unread, name)
	}
}

// ServiceRestrictions returns the annotations of a Service that may restrict access to it through
// an Ingress.
func ServiceRestrictions(annotations map[string]string) map[string]string {
	for name, value := range annotations {
		if strings.EqualFold(name, traefikPrefix+"service.middlewares") {
			return map[string]string{name: value}
		}
	}
	return nil
}
