// Package corefile merges the keys of the ConfigMap coredns-custom into the built-in Corefile.
//
// As in k3s, a key *.override holds plugins for the main server block, a key *.server holds further
// server blocks, and every key is a file in /etc/coredns/custom. [Merge] refuses what would open a
// port or a file of the pod. It does no I/O, and leaves the options of most plugins to CoreDNS.
package corefile

import (
	"errors"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Name is the file name under which CoreDNS must be given the text, for [Corefile.Locate].
const Name = "Corefile"

// Input is what a Corefile is made from.
type Input struct {
	BuiltIn string            // one server block, ".:PORT"
	Domain  string            // the cluster's
	Keys    map[string]string // of the ConfigMap
	Omit    []string          // keys that count only as files
	Dir     string            // where the caller will put Corefile.Files
	Append  string            // a plugin to add to every server block

	SyncTimeout time.Duration // the startup_timeout of each kubernetes plugin
}

// Corefile is a complete configuration. Equal texts have equal files.
type Corefile struct {
	Text   string
	Files  map[string]string // the contents by path
	places []string          // "KEY:LINE" for each line of Text
}

// Parts returns the keys that hold configuration, in the order in which they are merged.
func Parts(keys map[string]string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(keys)), func(key string) bool {
		return !strings.HasSuffix(key, ".override") && !strings.HasSuffix(key, ".server")
	})
}

// Merge returns the configuration, or an error that starts with the key and line of a mistake.
func Merge(in Input) (*Corefile, error) {
	servers, err := parse("built-in", in.BuiltIn)
	if err != nil {
		return nil, err
	}
	main := servers[0]
	m := merger{Input: in, port: strings.TrimPrefix(main.name(), ".:"), files: map[string]string{}}
	im := importer{keys: in.Keys, snippets: map[string][]*directive{}}
	var overrides []*directive
	for _, key := range Parts(in.Keys) {
		if slices.Contains(in.Omit, key) {
			continue
		}
		list, err := parse(key, in.Keys[key])
		if err == nil {
			list, err = im.expand(list, 0)
		}
		if err != nil {
			return nil, err
		}
		if strings.HasSuffix(key, ".override") {
			overrides = append(overrides, list...)
		} else {
			servers = append(servers, list...)
		}
	}
	if err := m.override(main, overrides); err != nil {
		return nil, err
	}
	for _, server := range servers[1:] {
		if err := m.server(server); err != nil {
			return nil, err
		}
		server.block = append(server.block, find(main.block, "prometheus"))
	}
	if d := m.serverFor(servers, "svc."+in.Domain); d != main && find(d.block, "kubernetes") == nil {
		return nil, d.errorf("names under %s would no longer resolve; put this block's plugins into a key *.override, as in \"forward ZONE ADDRESS\"", in.Domain)
	}
	for _, server := range servers {
		server.block = append(slices.DeleteFunc(server.block, isRedundant), line(in.Append))
		if d := find(server.block, "kubernetes"); d != nil {
			d.block = append(d.block, line("startup_timeout", in.SyncTimeout.String()))
		}
	}
	var p printer
	p.print(servers, "")
	return &Corefile{p.text.String(), m.files, p.places}, nil
}

var position = regexp.MustCompile(Name + `:(\d+) - (Error during parsing: )?`)

// Locate replaces the line numbers in an error of CoreDNS with the original keys and lines.
func (c *Corefile) Locate(err error) error {
	return errors.New(position.ReplaceAllStringFunc(err.Error(), func(match string) string {
		n, _ := strconv.Atoi(position.FindStringSubmatch(match)[1])
		if n < 1 || n > len(c.places) || c.places[n-1] == "" {
			return ""
		}
		return c.places[n-1] + ": "
	}))
}

type merger struct {
	Input
	port  string
	files map[string]string
}

// override adds plugins to the main block. Each replaces the built-in one of its name, except that
// the built-in forward comes last, for the names that no other takes.
func (m *merger) override(main *directive, overrides []*directive) error {
	if d := find(overrides, "kubernetes"); d != nil {
		return d.errorf("the main block already has the plugin kubernetes; use it only in a key *.server")
	}
	overrides, err := m.plugins(overrides)
	if err != nil {
		return err
	}
	if cache := find(overrides, "cache"); cache != nil {
		keepUncached(cache, find(main.block, "cache").block)
	}
	// CoreDNS takes the first forward that matches, whichever key it comes from.
	slices.SortStableFunc(overrides, func(a, b *directive) int { return forwardedLabels(b) - forwardedLabels(a) })
	main.block = append(overrides, slices.DeleteFunc(main.block, func(d *directive) bool {
		return d.name() != "forward" && find(overrides, d.name()) != nil
	})...)
	return nil
}

// forwardedLabels returns the number of labels in the zone of a forward plugin, and 0 for others.
func forwardedLabels(d *directive) int {
	if d.name() != "forward" || len(d.words) < 2 {
		return 0
	}
	return dns.CountLabel(d.words[1])
}

// serverFor returns the block with the longest zone that contains a name. The first block has the root.
func (m *merger) serverFor(servers []*directive, name string) *directive {
	best, labels := servers[0], 0
	for _, d := range servers[1:] {
		for _, word := range d.words {
			if zone := dns.Fqdn(strings.TrimSuffix(word, ":"+m.port)); dns.IsSubDomain(zone, dns.Fqdn(name)) && dns.CountLabel(zone) > labels {
				best, labels = d, dns.CountLabel(zone)
			}
		}
	}
	return best
}

// keepUncached adds the built-in options "disable KIND ZONES" to a cache. CoreDNS uses only the last
// option of a kind, and one without zones means all of them.
func keepUncached(cache *directive, builtIn []*directive) {
	for _, ours := range builtIn {
		for _, option := range cache.block {
			if len(option.words) > 2 && slices.Equal(option.words[:2], ours.words[:2]) {
				option.words = slices.Concat(option.words, ours.words[2:])
			}
		}
	}
	cache.block = slices.Concat(builtIn, cache.block)
}

func (m *merger) server(d *directive) (err error) {
	if !d.hasBlock {
		return d.errorf("a key *.server holds blocks like \"example.com { ... }\"; put a plugin for all names into a key *.override")
	}
	for i, word := range d.words {
		zone := strings.TrimPrefix(strings.TrimSuffix(word, ","), "dns://")
		zone = strings.TrimSuffix(strings.TrimSuffix(zone, ":"+m.port), ":53")
		// A range of addresses stands for its reverse zones.
		if _, err := netip.ParsePrefix(zone); err != nil && strings.Contains(zone, ":") {
			return d.errorf("cannot serve %s: cluster DNS serves only plain DNS on port 53", word)
		}
		if zone == "." {
			return d.errorf("the zone . is the main block; put its plugins into a key *.override")
		}
		d.words[i] = zone + ":" + m.port
	}
	d.block, err = m.plugins(d.block)
	return err
}

func find(list []*directive, name string) *directive {
	if i := slices.IndexFunc(list, func(d *directive) bool { return d.name() == name }); i >= 0 {
		return list[i]
	}
	return nil
}
