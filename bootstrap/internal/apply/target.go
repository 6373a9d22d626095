package apply

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/apply/agent"
	"github.com/xebec-io/xebec/bootstrap/internal/clusterfile"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/internal/configfile"
)

// Flags describes the flags of `xebec init`, whose names are the keys of settings.
type Flags struct {
	Names []string
	// Check returns an error for invalid values, and which services have the flag.
	Check func(name string, values []string) (master, node bool, err error)
}

const (
	poolKey      = "load-balancer-addresses"
	preflightKey = "ignore-preflight"
	providerKey  = "provider-id"
	maxFileBytes = 1 << 20
)

var (
	// clusterKeys cannot differ between hosts.
	clusterKeys = []string{"cluster-cidr", "service-cluster-ip-range", "cluster-domain", "ip-families", "api-address", "profile", poolKey}
	// reservedKeys are flags for which the file has other means.
	reservedKeys = map[string]string{
		"name": "give it next to a host's role", "address": "give it next to a host's role", "master": "use a host's role",
		"no-node": "use `role: dedicated-master`", "disable": "use `addons: {NAME: false}`", "token": "tokens are created as needed",
	}
)

// target is a host of the file: what it should be, and what it is.
type target struct {
	clusterfile.Host
	// settings are those of its configuration file.
	settings map[string][]string
	want     agent.Setup

	// name is the file's, or else the host's own. It is empty for an unreachable host of unknown name.
	name        string
	conn        *remote.Host
	unreachable error
	facts       facts
	state       state
	program     string // the path of the xebec that runs its steps
}

func (t *target) String() string { return cmp.Or(t.name, t.SSH.String()) }

func (t *target) errorf(format string, args ...any) error {
	label := t.String()
	if t.Line > 0 {
		label += fmt.Sprintf(" (line %d)", t.Line)
	}
	return fmt.Errorf("%s: %w", label, fmt.Errorf(format, args...))
}

// scope says which services read a setting or a file.
type scope struct{ master, node bool }

func (s scope) covers(role host.Role) bool {
	return role == host.Master && s.master || role == host.Node && s.node
}

func (t *target) services() []host.Role {
	return slices.DeleteFunc([]host.Role{host.Master, host.Node}, func(role host.Role) bool {
		return !scope{t.Role.IsMaster(), t.Role.IsNode()}.covers(role)
	})
}

// newTargets checks the file's settings, and works out what each host gets.
func newTargets(f *clusterfile.File, flags Flags) ([]*target, error) {
	scopes := map[string]scope{}
	var errs []error
	providerIDs := map[string]bool{}
	check := func(settings []clusterfile.Setting, t *target) {
		for _, s := range settings {
			sc, err := checkSetting(f, s, flags, t)
			scopes[s.Key], errs = sc, append(errs, err)
			if id := strings.Join(s.Values, ""); s.Key == providerKey && id != "" {
				if providerIDs[id] {
					errs = append(errs, f.Errorf(s.Line, "another host has the provider-id %q: give each machine its own", id))
				}
				providerIDs[id] = true
			}
		}
	}
	check(f.Settings, nil)
	var targets []*target
	for _, h := range f.Hosts {
		targets = append(targets, &target{Host: h, name: h.Name})
		check(h.Settings, targets[len(targets)-1])
	}
	contents := map[string][]byte{}
	for _, u := range f.Files {
		text, err := os.ReadFile(u.From)
		if err == nil && len(text) > maxFileBytes {
			err = fmt.Errorf("%s is larger than 1 MiB", u.From)
		}
		if err != nil {
			errs = append(errs, f.Errorf(u.Line, "%w", err))
		}
		contents[u.To] = text
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	for _, t := range targets {
		t.prepare(f, scopes, contents)
	}
	return targets, nil
}

// checkSetting checks a setting of a host, or of the whole cluster if t is nil.
func checkSetting(f *clusterfile.File, s clusterfile.Setting, flags Flags, t *target) (scope, error) {
	if advice := reservedKeys[s.Key]; advice != "" {
		return scope{}, f.Errorf(s.Line, "%s is not a setting: %s", s.Key, advice)
	}
	if !slices.Contains(flags.Names, s.Key) {
		key := &yaml.Node{Line: s.Line, Value: s.Key}
		return scope{}, fmt.Errorf("%s: %w", f.Path, configfile.UnknownKey(key, flags.Names, "the keys are the flags of `xebec init --help`, without the dashes in front"))
	}
	master, node, err := flags.Check(s.Key, s.Values)
	sc := scope{master || !node, node || !master} // a flag of init itself concerns both
	switch {
	case err != nil:
		return sc, f.Errorf(s.Line, "%s: %w", s.Key, err)
	case t != nil && slices.Contains(clusterKeys, s.Key):
		return sc, f.Errorf(s.Line, "%s concerns the whole cluster: move it to the settings at the top level", s.Key)
	case t == nil && s.Key == providerKey:
		return sc, f.Errorf(s.Line, "provider-id names one machine: move it to the settings of that host")
	case t != nil && !slices.ContainsFunc(t.services(), sc.covers):
		return sc, f.Errorf(s.Line, "%s has no effect on a host with the role %s", s.Key, t.Role)
	case s.Key == poolKey:
		if err := addon.CheckPool(strings.Join(s.Values, ","), f.Disabled); err != nil {
			return sc, f.Errorf(s.Line, "%w", err)
		}
	}
	return sc, nil
}

// prepare fills in settings and want. Each service has its own digest, so that a change of a node's
// settings does not restart the master on the same host.
func (t *target) prepare(f *clusterfile.File, scopes map[string]scope, contents map[string][]byte) {
	t.settings = map[string][]string{}
	for _, s := range slices.Concat(f.Settings, t.Settings) {
		t.settings[s.Key] = s.Values
	}
	t.want = agent.Setup{Master: t.Role.IsMaster(), Files: map[string][]byte{}, Environment: f.Environment, Digests: map[host.Role]string{}}
	for _, check := range t.settings[preflightKey] {
		t.want.Args = append(t.want.Args, "--"+preflightKey+"="+check)
	}
	maps.DeleteFunc(t.settings, func(key string, values []string) bool {
		return len(values) == 0 || key == poolKey || key == preflightKey || !slices.ContainsFunc(t.services(), scopes[key].covers)
	})
	for _, role := range t.services() {
		inputs := map[string]any{}
		for key, values := range t.settings {
			if scopes[key].covers(role) {
				inputs[key] = values
			}
		}
		for _, u := range f.Files {
			if (scope{u.Masters, u.Nodes}).covers(role) {
				t.want.Files[u.To], inputs[u.To] = contents[u.To], contents[u.To]
			}
		}
		for name, value := range f.Environment {
			inputs["$"+name] = value
		}
		// Without inputs there is no digest, as on a host that was set up by hand.
		if len(inputs) > 0 {
			text, _ := json.Marshal(inputs) // strings and bytes always encode
			t.want.Digests[role] = fmt.Sprintf("%x", sha256.Sum256(text))
		}
	}
	t.want.Files[configfile.Default] = configText(t.settings)
}

// configText returns the configuration file, or nil if none is needed. Every value is a quoted
// string, so that it stays the text that the user wrote.
func configText(settings map[string][]string) []byte {
	if len(settings) == 0 {
		return nil
	}
	root := &yaml.Node{Kind: yaml.MappingNode}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
		for _, v := range settings[key] {
			value.Content = append(value.Content, &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: v})
		}
		if len(value.Content) == 1 {
			value = value.Content[0]
		}
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
	}
	text, _ := yaml.Marshal(root) // the nodes are well-formed
	return append([]byte(agent.Header), text...)
}

// parseConfig returns the settings of a host's present configuration file, as far as it is valid.
func parseConfig(text []byte) map[string][]string {
	settings := map[string][]string{}
	roots, _ := configfile.Parse(text)
	for _, root := range roots {
		for i := 0; root.Kind == yaml.MappingNode && i < len(root.Content); i += 2 {
			settings[root.Content[i].Value], _ = configfile.Values(root.Content[i+1])
		}
	}
	return settings
}

// setup returns want with what depends on the state of the host.
func (t *target) setup() agent.Setup {
	s := t.want
	s.Args = append(slices.Clone(s.Args), "--name="+t.name)
	if t.Address != "" {
		s.Args = append(s.Args, "--address="+t.Address)
	}
	if !t.Role.IsNode() {
		s.Args = append(s.Args, "--no-node")
	}
	// A flag that was once given by hand would win over the configuration file.
	for _, key := range t.remembered() {
		if t.settings[key] != nil {
			s.Args = append(s.Args, "--unset="+key)
		}
	}
	for key := range parseConfig(t.state.config) {
		if t.settings[key] == nil {
			s.Dropped = append(s.Dropped, key)
		}
	}
	s.Services = t.stale()
	if t.state.Stopped {
		s.Services = slices.DeleteFunc(t.services(), func(role host.Role) bool {
			return role == host.Master && t.state.MasterRuns && !slices.Contains(s.Services, role)
		})
	}
	return s
}

// remembered returns the flags that were given to `xebec init` or `join` on the host.
func (t *target) remembered() []string {
	var names []string
	if r := t.state.record; r != nil {
		names = slices.Concat(slices.Collect(maps.Keys(r.Flags[host.Master])), slices.Collect(maps.Keys(r.Flags[host.Node])))
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "default" })
}

// changes names the settings and files on the host that differ from the cluster file.
func (t *target) changes() []string {
	present := parseConfig(t.state.config)
	var names []string
	for key := range present {
		if t.settings[key] == nil {
			names = append(names, key)
		}
	}
	for key, values := range t.settings {
		if !slices.Equal(present[key], values) || slices.Contains(t.remembered(), key) {
			names = append(names, key)
		}
	}
	for path, text := range t.want.Files {
		if path != configfile.Default && t.state.sums[path] != fmt.Sprintf("%x", sha256.Sum256(text)) {
			names = append(names, path)
		}
	}
	slices.Sort(names)
	return names
}

// stale returns the services that do not run with what the file says.
func (t *target) stale() []host.Role {
	if t.state.record == nil {
		return nil
	}
	stale := slices.DeleteFunc(t.services(), func(role host.Role) bool { return t.state.record.Applied[role] == t.want.Digests[role] })
	if len(stale) == 0 && len(t.changes()) > 0 { // edited on the host
		return t.services()
	}
	return stale
}

// fileSetting returns a setting at the top level of the file, with commas between its values.
func fileSetting(f *clusterfile.File, key string) string {
	for _, s := range f.Settings {
		if s.Key == key {
			return strings.Join(s.Values, ",")
		}
	}
	return ""
}
