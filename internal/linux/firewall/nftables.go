package firewall

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// nftFamilies has nft's name of each family, and the tables that see only its packets.
var nftFamilies = map[dualstack.Family]struct {
	name  string
	table nftables.TableFamily
}{dualstack.IPv4: {"ip", nftables.TableFamilyIPv4}, dualstack.IPv6: {"ip6", nftables.TableFamilyIPv6}}

// listChains returns the nftables chains that see IP packets.
func listChains() ([]*nftables.Chain, error) {
	var (
		conn nftables.Conn
		all  []*nftables.Chain
	)
	for _, family := range []nftables.TableFamily{nftables.TableFamilyIPv4, nftables.TableFamilyIPv6, nftables.TableFamilyINet} {
		chains, err := conn.ListChainsOfTableFamily(family)
		if err != nil {
			return nil, fmt.Errorf("list nftables chains (this needs root and the kernel module nf_tables): %w", err)
		}
		all = append(all, chains...)
	}
	return all, nil
}

// checkHandWritten reports the input and forward chains with policy drop that neither iptables nor
// firewalld own. It does not evaluate their rules: a port or network counts as accepted if the
// chain's table mentions it anywhere.
func checkHandWritten(c Config, chains []*nftables.Chain) []error {
	var errs []error
	for _, chain := range chains {
		if chain.Hooknum == nil || chain.Policy == nil || *chain.Policy != nftables.ChainPolicyDrop ||
			ownedByIPTables(chain) || ownedByFirewalld(chain) {
			continue
		}
		values, err := mentionedValues(chain.Table, chains)
		if err != nil {
			errs = append(errs, fmt.Errorf("read nftables table %s: %w", chain.Table.Name, err))
			continue
		}
		family, seen := "inet", c
		for f, only := range nftFamilies {
			if chain.Table.Family == only.table {
				family, seen = only.name, c.only(f)
			}
		}
		missing := missingRules(seen, *chain.Hooknum, values)
		if len(missing) == 0 {
			continue
		}
		errs = append(errs, fmt.Errorf("the nftables chain \"%s %s %s\" drops the cluster's traffic, and Xebec does not edit "+
			"hand-written tables: add the rules `%s` to it, also in the file that it is loaded from",
			family, chain.Table.Name, chain.Name, strings.Join(missing, "; ")))
	}
	return errs
}

// missingRules returns, in nft's syntax, what a chain at the hook needs and does not mention.
func missingRules(c Config, hook nftables.ChainHook, values [][]byte) []string {
	mentions := func(value []byte) bool {
		return slices.ContainsFunc(values, func(v []byte) bool { return bytes.Equal(v, value) })
	}
	// nft compares only the leading bytes of a network whose prefix ends at a byte boundary.
	mentionsNetwork := func(p netip.Prefix) bool {
		address := p.Masked().Addr().AsSlice()
		return mentions(address) || mentions(address[:p.Bits()/8])
	}
	header := func(p netip.Prefix) string { return nftFamilies[dualstack.FamilyOf(p.Addr())].name }
	var missing []string
	switch hook {
	case *nftables.ChainHookInput:
		for _, p := range c.Ports {
			if mentions(binary.BigEndian.AppendUint16(nil, p.First)) {
				continue
			}
			rule := fmt.Sprintf("%s dport %s accept", p.Protocol, p.span("-"))
			if p.From.IsValid() {
				rule = fmt.Sprintf("%s saddr %s %s", header(p.From), p.From.Masked(), rule)
			}
			missing = append(missing, rule)
		}
	case *nftables.ChainHookForward:
		for _, network := range c.Routed {
			if !mentionsNetwork(network) {
				missing = append(missing, fmt.Sprintf("%s saddr %s accept; %[1]s daddr %[2]s accept", header(network), network.Masked()))
			}
		}
	}
	return missing
}

// mentionedValues returns the constants in a table's rules and sets.
func mentionedValues(table *nftables.Table, chains []*nftables.Chain) ([][]byte, error) {
	var (
		conn   nftables.Conn
		values [][]byte
	)
	for _, chain := range chains {
		if chain.Table.Name != table.Name || chain.Table.Family != table.Family {
			continue
		}
		rules, err := conn.GetRules(table, chain)
		if err != nil {
			return nil, err
		}
		for _, rule := range rules {
			for _, e := range rule.Exprs {
				switch e := e.(type) {
				case *expr.Cmp:
					values = append(values, e.Data)
				case *expr.Range:
					values = append(values, e.FromData, e.ToData)
				case *expr.Lookup:
					elements, err := conn.GetSetElements(&nftables.Set{Table: table, Name: e.SetName})
					if err != nil {
						return nil, err
					}
					for _, element := range elements {
						values = append(values, element.Key)
					}
				}
			}
		}
	}
	return values, nil
}
