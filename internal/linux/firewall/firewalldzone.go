package firewall

import (
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/google/nftables"

	"github.com/xebec-io/xebec/internal/disk"
)

// needsZone recognizes firewalld 2 by a chain. It applies no policy to a packet if neither of its
// interfaces is bound to a zone, as between two pods. A zone with the routed networks as its sources
// makes the policies apply. It allows nothing itself.
func needsZone(chains []*nftables.Chain) bool {
	return slices.ContainsFunc(chains, func(c *nftables.Chain) bool { return ownedByFirewalld(c) && c.Name == "filter_FORWARD_POLICIES" })
}

func (f firewalld) zoneFile(name string) string { return filepath.Join(f.zones, name+".xml") }

// ensureZone reports whether firewalld must reload.
func (f firewalld) ensureZone(c Config, chains []*nftables.Chain) (bool, error) {
	if len(c.Routed) == 0 {
		return false, nil
	}
	file, sources := f.zoneFile(c.Name), f.unboundSources(c)
	text := fmt.Sprintf(`<?xml version="1.0" encoding="utf-8"?>
<zone>
  <description>Networks of the Xebec cluster. Xebec overwrites changes to this file.</description>
%s</zone>
`, sources)
	if old, err := os.ReadFile(file); err == nil && string(old) == text {
		return sources != "" && !policyLoaded(c.Name, chains), nil
	}
	return true, disk.ReplaceFile(file, []byte(text), 0o644)
}

// unboundSources leaves out the networks that another zone has, such as trusted after k3s. That zone
// serves as well, and firewalld rejects its whole configuration if two zones have the same source.
func (f firewalld) unboundSources(c Config) (sources string) {
	bound := map[string]bool{}
	files, _ := filepath.Glob(f.zoneFile("*")) // The pattern is well-formed.
	for _, file := range files {
		if text, err := os.ReadFile(file); err == nil && file != f.zoneFile(c.Name) {
			var zone struct {
				Sources []struct {
					Address string `xml:"address,attr"`
				} `xml:"source"`
			}
			_ = xml.Unmarshal(text, &zone) // firewalld does not load a damaged file either.
			for _, s := range zone.Sources {
				bound[s.Address] = true
			}
		}
	}
	for _, network := range c.Routed {
		if address := network.Masked().String(); !bound[address] {
			bound[address] = true
			sources += fmt.Sprintf("  <source address=%q/>\n", address)
		}
	}
	return sources
}
