package announce

import (
	"bytes"
	"encoding/binary"
	"net/netip"
)

// A message is the payload of an Ethernet broadcast frame:
//
//	"XBA1" | sender (8 bytes) | number of claims (1) | claims
//	claim: role (1) | fallback (1) | address (16; IPv4 is mapped into IPv6)
//
// Bytes after the claims are padding. Like ARP, the messages are not authenticated: whoever can send
// them on the link can redirect the address with ARP anyway.
const (
	etherType  = 0x88b5 // IEEE 802 local experimental 1
	magic      = "XBA1"
	headerSize = len(magic) + 8 + 1
	claimSize  = 2 + 16
	maxClaims  = 64 // fits IPv6's minimum MTU
)

type message struct {
	from   hostID
	claims []claim
}

// claim is a host's role for an address.
type claim struct {
	Candidacy
	role role
}

func (m message) marshal() []byte {
	b := append(binary.BigEndian.AppendUint64([]byte(magic), uint64(m.from)), byte(len(m.claims)))
	for _, c := range m.claims {
		var fallback byte
		if c.Fallback {
			fallback = 1
		}
		address := c.Address.As16()
		b = append(append(b, byte(c.role), fallback), address[:]...)
	}
	return b
}

func parseMessage(b []byte) (m message, ok bool) {
	if len(b) < headerSize || !bytes.HasPrefix(b, []byte(magic)) || len(b) < headerSize+int(b[headerSize-1])*claimSize {
		return message{}, false
	}
	m.from = hostID(binary.BigEndian.Uint64(b[len(magic):]))
	for i := range int(b[headerSize-1]) {
		c := b[headerSize+i*claimSize:][:claimSize]
		if role(c[0]) > holding {
			return message{}, false
		}
		m.claims = append(m.claims, claim{Candidacy{netip.AddrFrom16([16]byte(c[2:])).Unmap(), c[1] != 0}, role(c[0])})
	}
	return m, true
}
