package setup

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/bootstrap/internal/recovery"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
	"github.com/xebec-io/xebec/store"
)

// OpenBackup reads the keys and settings from a backup of a Xebec cluster. Of c it uses the state
// directory, Replace, and the name, which selects whose settings are taken if the masters' differ.
func OpenBackup(ctx context.Context, c HostConfig, snapshot Snapshot, recoveryKey string) (*Origin, error) {
	key, err := recovery.ParseKey(recoveryKey)
	if err != nil {
		return nil, err
	}
	inPlace, err := checkRestoreOn(c)
	if err != nil {
		return nil, err
	}
	var kit *recovery.Kit
	var revision kv.Revision
	err = snapshot.inspect(ctx, c.Dir, func(s *store.Store) error {
		revision = s.Revision()
		stored, err := s.Range(&kv.RangeRequest{Span: kv.Prefix([]byte(recovery.Prefix))})
		if err == nil {
			kit, err = recovery.Open(stored.KVs, key, c.Name)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	o := &Origin{snapshot: snapshot, revision: revision, secrets: kit.Secrets, files: kit.Files, masters: kit.Masters, Flags: map[string][]string{}}
	if inPlace {
		o.files = nil
	} else if kit.Host != nil {
		if err := o.takeSettings(kit.Host, c.NoNode); err != nil {
			return nil, fmt.Errorf("the settings of %s in the backup: %w", kit.Name, err)
		}
	}
	o.Flags["cluster-cidr"], o.Flags["service-cluster-ip-range"] = []string{kit.PodRanges.String()}, []string{kit.ServiceRanges.String()}
	o.Flags["cluster-domain"] = []string{kit.ClusterDomain}
	o.check = func(s *setup) error {
		if r := s.record; r.PodRanges != kit.PodRanges || r.ServiceRanges != kit.ServiceRanges || r.ClusterDomain != kit.ClusterDomain {
			return fmt.Errorf("the cluster in the backup has --cluster-cidr %s, --service-cluster-ip-range %s and --cluster-domain %s, which cannot be changed: "+
				"leave these settings out", kit.PodRanges, kit.ServiceRanges, kit.ClusterDomain)
		}
		return nil
	}
	return o, nil
}

// checkRestoreOn reports whether the host is a master already. It then keeps its own settings.
func checkRestoreOn(c HostConfig) (inPlace bool, _ error) {
	dir := cmp.Or(c.Dir, access.DefaultDir)
	r, err := host.ReadRecord(dir)
	switch {
	case err != nil: // Init reports a record that is damaged.
		return false, nil
	case !r.Master:
		return false, fmt.Errorf("this host is already %s of a cluster: restore on a master or a new host, or run `xebec reset --keep-volumes` first", describeHost(r))
	case !c.Replace && !r.Restored && hasStore(host.NewLocal(dir, r)):
		return false, fmt.Errorf("this host is already %s of a cluster, and has its data. %s", describeHost(r), replaceAdvice)
	}
	return r.Completed, nil
}

const replaceAdvice = "To set that aside, run `xebec stop` on all masters, and add --replace. Volumes and images stay"

// takeSettings takes over a master's flags and configuration file, but for its name and address.
func (o *Origin) takeSettings(r *host.Record, noNode bool) error {
	var settings map[string]any
	if err := yaml.Unmarshal(o.files[r.ConfigFile], &settings); err != nil {
		return err
	}
	if settings["name"] != nil || settings["address"] != nil {
		delete(settings, "name")
		delete(settings, "address")
		var err error
		if o.files[r.ConfigFile], err = yaml.Marshal(settings); err != nil {
			return err
		}
	}
	if _, saved := o.files[r.ConfigFile]; saved && r.ConfigFile != configfile.Default {
		o.Flags["config"] = []string{r.ConfigFile}
	}
	for role, flags := range r.Flags {
		if role == host.Node && noNode {
			continue
		}
		for name, value := range flags.Defaults() {
			if o.Flags[name] == nil && settings[name] == nil {
				o.Flags[name] = []string{value}
			}
		}
		maps.Copy(o.Flags, flags)
	}
	delete(o.Flags, host.DefaultFlag)
	if len(r.Disabled) > 0 && settings["disable"] == nil {
		o.Flags["disable"] = []string{strings.Join(r.Disabled, ",")}
	}
	return nil
}

// firstServing returns one of the addresses at which an API server has a certificate of the CAs.
func firstServing(ctx context.Context, addresses []string, cas []byte) string {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: x509.NewCertPool(), ServerName: identity.APIServerName}}
	dialer.Config.RootCAs.AppendCertsFromPEM(cas)
	serving, _ := wait.First(ctx, 0, addresses, func(ctx context.Context, address string) (string, error) {
		conn, err := dialer.DialContext(ctx, "tcp", address)
		if err == nil {
			conn.Close()
		}
		return address, err
	})
	return serving
}
