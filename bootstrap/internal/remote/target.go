package remote

import (
	"errors"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"

	"github.com/xebec-io/xebec/internal/input"
)

// Target names a host to log in to. The user's SSH configuration supplies the fields that are zero.
type Target struct {
	Host         string `json:"host"` // a name, an address, or an alias of the SSH configuration
	User         string `json:"user,omitempty"`
	Port         int    `json:"port,omitempty"`
	IdentityFile string `json:"identityFile,omitempty"`
	ProxyJump    string `json:"proxyJump,omitempty"`
	// HostKey, as in a .pub file, is the only key that the host may have. It replaces known_hosts.
	HostKey string `json:"hostKey,omitempty"`
	// Untrusted means that the target does not come from the user, so the host may be anybody's. Unless
	// its key is in known_hosts or the user confirms it, it gets no password, and neither
	// its key nor a jump host's is added to known_hosts.
	Untrusted bool `json:"-"`
}

// These exclude all that a shell interprets, because ProxyCommand and `Match exec` pass both names
// to one.
var (
	hostPattern = regexp.MustCompile(`^[\w:][\w.:%+-]*$`)
	userPattern = regexp.MustCompile(`^\w[\w.@+-]*$`)
)

// ParseTarget parses [user@]host[:port], optionally with ssh:// in front.
func ParseTarget(text string) (Target, error) {
	t := Target{Host: strings.TrimPrefix(input.URL(text), "ssh://")}
	if i := strings.LastIndexByte(t.Host, '@'); i >= 0 {
		t.User, t.Host = t.Host[:i], t.Host[i+1:]
	}
	if host, port, err := net.SplitHostPort(t.Host); err == nil {
		if t.Port, err = ParsePort(port); err != nil {
			return t, err
		}
		t.Host = host
	} else if a, err := netip.ParseAddr(strings.Trim(t.Host, "[]")); err == nil {
		t.Host = a.String()
	}
	return t, t.Validate()
}

// ParsePort parses a TCP port.
func ParsePort(text string) (int, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, errors.New("the port must be a number from 1 to 65535")
	}
	return int(port), nil
}

// Validate returns an error if the names are not safe to give to ssh.
func (t Target) Validate() error {
	if !hostPattern.MatchString(t.Host) {
		return errors.New("the host must be a name, an IP address or an alias of the SSH configuration")
	}
	if t.User != "" && !userPattern.MatchString(t.User) {
		return errors.New("the user name may have only letters, digits and . _ - + @")
	}
	if t.ProxyJump == "" || t.ProxyJump == "none" {
		return nil
	}
	for hop := range strings.SplitSeq(t.ProxyJump, ",") {
		if _, err := ParseTarget(hop); err != nil {
			return errors.New("jump host: " + err.Error())
		}
	}
	return nil
}

// String returns [user@]host[:port].
func (t Target) String() string {
	text := t.Host
	if t.Port != 0 {
		text = net.JoinHostPort(t.Host, strconv.Itoa(t.Port))
	}
	if t.User != "" {
		text = t.User + "@" + text
	}
	return text
}
