package apply

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/apply/agent"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/configfile"
)

// facts are the properties of a host that no run changes.
type facts struct {
	system, machine, hostname string
	systemd                   bool
	clock                     time.Duration // ahead of the workstation's
}

// state is what Xebec has put on a host.
type state struct {
	record *host.Record // nil if the host is not set up
	// identity has hashes of the CAs that the host trusts. Hosts of one cluster share one.
	identity []string
	config   []byte
	sums     map[string]string // of the files that the cluster file names
	// Host is zero unless the record is complete and its program can respond.
	agent.Host
	outdated bool // it runs another build
}

func (s state) complete() bool { return s.record != nil && s.record.Completed }

func (t *target) stoppedMaster() bool {
	return t.state.complete() && t.state.record.Master && t.state.Stopped && !t.state.MasterRuns
}

// connect logs in to all hosts. Only a host that does not respond at all is left for the plan.
func (r *run) connect(ctx context.Context) error {
	return r.each(r.hosts, func(t *target) error {
		err := r.dial(ctx, t)
		if errors.Is(err, remote.ErrUnreachable) && ctx.Err() == nil {
			t.unreachable = err
			return nil
		}
		return err
	})
}

func (r *run) dial(ctx context.Context, t *target) error {
	conn, err := r.dialer.Dial(ctx, t.SSH)
	if err != nil {
		return err
	}
	before := time.Now()
	out, err := conn.Output(ctx, "sh", "-c", `uname -s; uname -m; uname -n; date +%s; test -d /run/systemd/system; echo $?`)
	fields := strings.Fields(remote.Printable(string(out)))
	if err != nil || len(fields) != 5 {
		return errors.Join(fmt.Errorf("cannot identify the system from %.200q", out), err)
	}
	seconds, _ := strconv.ParseInt(fields[3], 10, 64) // nonsense shows as a wrong clock
	// The clock was read at some time during the call. The smallest offset that fits is taken.
	clock := time.Unix(seconds, 0)
	offset := max(time.Until(clock), min(0, clock.Sub(before)))
	t.conn, t.facts = conn, facts{system: fields[0], machine: fields[1], hostname: strings.ToLower(fields[2]), systemd: fields[4] == "0", clock: offset}
	return nil
}

func (r *run) reachable() []*target {
	return slices.DeleteFunc(slices.Clone(r.hosts), func(t *target) bool { return t.conn == nil })
}

// lock takes the lock of every host. One is taken first, and it is the same for any order of the
// file, so that of two simultaneous runs one goes ahead.
func (r *run) lock(ctx context.Context, lost context.CancelCauseFunc) error {
	hosts := r.reachable()
	slices.SortFunc(hosts, func(a, b *target) int { return cmp.Compare(a.facts.hostname, b.facts.hostname) })
	lock := func(t *target) error {
		return t.conn.Lock(ctx, "xebec cluster apply", func(err error) { lost(fmt.Errorf("%s: %w", t.SSH, err)) })
	}
	first := min(1, len(hosts))
	if err := r.each(hosts[:first], lock); err != nil {
		return err
	}
	return r.each(hosts[first:], lock)
}

// survey reads the state of the hosts, of the cluster, and of the hosts that have left the file.
func (r *run) survey(ctx context.Context) error {
	if err := r.each(r.reachable(), func(t *target) error { return r.read(ctx, t) }); err != nil {
		return err
	}
	r.cluster, r.via, r.describeErr = nil, nil, nil
	if slices.ContainsFunc(r.hosts, func(t *target) bool { return t.state.outdated }) {
		return nil
	}
	for _, t := range r.hosts {
		if !t.state.MasterRuns {
			continue
		}
		request := r.addonRequest(agent.Describe)
		request.WithAddons = true
		result, err := r.call(ctx, t, request)
		if err == nil && memberOf(&result.Cluster, t.state.record.Name) == nil {
			err = errors.New("it was removed from the cluster") // and has asked another master
		}
		if err == nil {
			r.cluster, r.via = &result.Cluster, t
			break
		}
		r.describeErr = errors.Join(r.describeErr, t.errorf("%w", err))
		if slices.ContainsFunc(r.hosts, (*target).stoppedMaster) {
			break // the likely cause, which each further master would take as long to show
		}
	}
	if r.cluster == nil {
		return nil
	}
	nameUnreachable(r.hosts, r.cluster)
	r.surveyLeavers(ctx)
	return nil
}

func (r *run) surveyLeavers(ctx context.Context) {
	clear(r.leavers)
	for name, login := range r.cluster.Logins {
		if !slices.ContainsFunc(r.hosts, func(t *target) bool { return t.name == name }) {
			t := &target{name: name}
			t.Name, t.unreachable = name, json.Unmarshal([]byte(login), &t.SSH)
			t.SSH.Untrusted = true // A user who can write the ConfigMap chooses host and key.
			r.leavers[name] = t
		}
	}
	_ = r.each(slices.Collect(maps.Values(r.leavers)), func(t *target) error {
		if t.unreachable == nil {
			t.unreachable = r.dial(ctx, t)
		}
		if t.unreachable == nil {
			t.unreachable = r.read(ctx, t)
		}
		return nil // the plan says that it stays as it is
	})
}

// readFiles prints a line for each path: its content in base64, or after "--" its checksum.
const readFiles = `set -e; show='base64 -w0'
for path; do
	if [ "$path" = -- ]; then show=sha256sum; continue; fi
	line=; if [ -e "$path" ]; then line=$($show <"$path"); fi; echo "$line"
done`

// read needs no program on the host, so that a dry run leaves nothing there.
func (r *run) read(ctx context.Context, t *target) error {
	caFile := func(role host.Role) string {
		return path.Join(access.DefaultDir, string(role), "pki", certs.ClusterCA+".crt")
	}
	whole := []string{path.Join(access.DefaultDir, host.RecordFile), configfile.Default, caFile(host.Master), caFile(host.Node)}
	summed := slices.Sorted(maps.Keys(t.want.Files))
	out, err := t.conn.Output(ctx, slices.Concat([]string{"sh", "-c", readFiles, "sh"}, whole, []string{"--"}, summed)...)
	lines := strings.Split(string(out), "\n")
	if err != nil || len(lines) != len(whole)+len(summed)+1 {
		return errors.Join(errors.New("cannot read the host's files"), err)
	}
	texts := make([][]byte, len(whole))
	for i := range whole {
		if texts[i], err = base64.StdEncoding.DecodeString(lines[i]); err != nil {
			return fmt.Errorf("read %s: %w", whole[i], err)
		}
	}
	s := state{config: texts[1], identity: identity(texts[2:]...), sums: map[string]string{}}
	for i, path := range summed {
		s.sums[path], _, _ = strings.Cut(lines[len(whole)+i], " ")
	}
	t.name = cmp.Or(t.Name, t.facts.hostname)
	if len(texts[0]) > 0 {
		if s.record, err = host.ParseRecord(whole[0], texts[0]); err != nil {
			return err
		}
		t.name, t.program = cmp.Or(t.Name, s.record.Name), s.record.Program
		if s.record.CAHash != "" {
			s.identity = append(s.identity, s.record.CAHash)
		}
	}
	if s.complete() {
		result, err := r.call(ctx, t, agent.Request{Action: agent.Inspect})
		// A release from before cluster files has no such command.
		if exit, ok := errors.AsType[*remote.ExitError](err); err != nil && (!ok || !strings.Contains(exit.Stderr, "unknown command")) {
			return fmt.Errorf("run %s: %w", t.program, err)
		}
		s.Host = result.Host
		s.outdated = !r.programs.isCurrent(t.facts.machine, s.Host)
	}
	t.state = s
	return nil
}

// identity hashes each CA file as a whole, as join tokens do, and each certificate in it.
func identity(files ...[]byte) []string {
	var hashes []string
	for _, text := range files {
		if len(text) > 0 {
			hashes = append(hashes, fmt.Sprintf("%x", sha256.Sum256(text)))
		}
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			hashes = append(hashes, fmt.Sprintf("%x", sha256.Sum256(block.Bytes)))
		}
	}
	return hashes
}

// nameUnreachable finds out which of the cluster's hosts the unreachable entries without a name are.
func nameUnreachable(hosts []*target, c *agent.Cluster) {
	for _, t := range hosts {
		if t.unreachable == nil || t.name != "" {
			continue
		}
		for name, text := range c.Logins {
			var login remote.Target
			if json.Unmarshal([]byte(text), &login) == nil && login.Host == t.SSH.Host && login.Port == t.SSH.Port {
				t.name = name
			}
		}
		address, _, _ := strings.Cut(cmp.Or(t.Address, t.SSH.Host), ",")
		for _, m := range c.Members {
			if t.name == "" && (m.Address.String() == address || m.Name == t.SSH.Host) {
				t.name = m.Name
			}
		}
	}
}
