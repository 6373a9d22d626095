package etcdflags

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"sigs.k8s.io/yaml"
)

// etcd decodes its configuration file with encoding/json into a Go struct. So keys are matched
// without regard to case, and the struct's untagged fields can be set by their Go names.
//
// A key at the top level is the name of a flag. sections lists the nested keys.

// sections maps a section to the prefix that turns its keys into flag names.
var sections = map[string]string{
	"client-transport-security": "",
	"peer-transport-security":   "peer-",
	"socket-options":            "socket-",
	"discovery-config":          "discovery-",
	"discovery-config.client":   "discovery-",
	// The only way to give etcd a revocation list in a file.
	"clienttlsinfo": "",
	"peertlsinfo":   "peer-",
}

// renamed maps the keys whose flags have other names.
var renamed = map[string]string{
	"client-transport-security.allowed-hostname": "client-cert-allowed-hostname",
	"client-transport-security.crl-file":         "client-crl-file",
	"peer-transport-security.allowed-hostname":   "peer-cert-allowed-hostname",
	"peer-transport-security.allowed-cn":         "peer-cert-allowed-cn",
	"clienttlsinfo.crlfile":                      "client-crl-file",
	"peertlsinfo.crlfile":                        "peer-crl-file",
}

// goFields are the other untagged fields that etcd would use. They are rejected, because ignoring
// them could open what they restrict.
var goFields = []string{
	"listenpeerurls", "listenclienturls", "listenclienthttpurls", "listenmetricsurls",
	"advertisepeerurls", "advertiseclienturls", "hostwhitelist", "clienttlsinfo", "peertlsinfo",
}

func (s *settings) readFile(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if text, err = yaml.YAMLToJSON(text); err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var top map[string]any
	if err := decoder.Decode(&top); err != nil {
		return fmt.Errorf("it is not a YAML mapping: %w", err)
	}
	s.warn("the settings come from %s; other flags and environment variables are ignored", path)
	if err := s.readSection("", top); err != nil {
		return err
	}
	s.autoTLSYears = max(s.autoTLSYears, 1)
	return nil
}

// readSection applies the keys of a mapping, in sorted order as in etcd. section is its path.
func (s *settings) readSection(section string, keys map[string]any) error {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if err := s.readKey(section, strings.ToLower(key), keys[key]); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

func (s *settings) readKey(section, key string, value any) error {
	if value == nil {
		return nil
	}
	path := strings.TrimPrefix(section+"."+key, ".")
	if _, isSection := sections[path]; isSection {
		keys, ok := value.(map[string]any)
		if !ok {
			return errors.New("it must be a mapping")
		}
		return s.readSection(path, keys)
	}
	f := s.set.Lookup(cmp.Or(renamed[path], sections[section]+key))
	switch {
	case path == "client-transport-security.allowed-cn": // has no flag
		return readList(&s.TLS.Client.AllowedNames, value)
	case path == "client-transport-security.skip-client-san-verification": // has no flag
		skip, err := strconv.ParseBool(fmt.Sprint(value))
		s.TLS.Client.VerifyAddress = !skip
		return err
	case f == nil && slices.Contains(goFields, cmp.Or(section, key)):
		return fmt.Errorf("setting a field of etcd's Go struct %w: use the documented key", ErrUnsupported)
	case f == nil:
		s.warn("the key %s in the configuration file is unknown and has no effect", path)
		return nil
	}
	return readValue(f, value)
}

// readValue sets a flag. An empty string or list leaves the default, but for the auth token.
func readValue(f *pflag.Flag, value any) error {
	var items []string
	if err := readList(&items, value); err != nil {
		return err
	}
	if l, isList := f.Value.(*list); isList && len(items) > 0 {
		f.Changed = true
		return l.set(items)
	}
	text := strings.Join(items, ",")
	if text == "" && f.Name != "auth-token" {
		return nil
	}
	if _, isNumber := value.(json.Number); isNumber && f.Value.Type() == "duration" {
		text += "ns"
	}
	return setFlag(f, text)
}

// readList reads a YAML sequence, whose items may contain commas, or a comma-separated scalar.
func readList(items *[]string, value any) error {
	switch v := value.(type) {
	case map[string]any:
		return fmt.Errorf("a mapping %w here", ErrUnsupported)
	case []any:
		*items = nil
		for _, item := range v {
			*items = append(*items, fmt.Sprint(cmp.Or(item, "")))
		}
	default:
		if text := fmt.Sprint(v); text != "" {
			*items = strings.Split(text, ",")
		}
	}
	return nil
}
