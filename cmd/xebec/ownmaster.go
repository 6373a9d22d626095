//go:build linux && !client

package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/etcd/tlsfiles"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/configfile"
)

// ownMaster holds the settings of this host's master, from which commands take their defaults.
type ownMaster struct {
	flags       *pflag.FlagSet
	environment []string
}

func readOwnMaster(dir string) (ownMaster, error) {
	settings, err := bootstrap.ReadMasterSettings(dir)
	if err != nil {
		return ownMaster{}, err
	}
	m := ownMaster{withForms(serverCommand()).Flags(), settings.Environment}
	m.flags.ParseErrorsAllowlist.UnknownFlags = true // such as --default
	if err := m.flags.Parse(settings.Args); err != nil {
		return m, err
	}
	_, err = configfile.Apply(settings.ConfigFile, m.flags, flagNames(serverCommand(), nodeCommand(), joinCommand()))
	return m, err
}

func (m ownMaster) setting(name string) string { return m.flags.Lookup(name).Value.String() }

// defaultToOwnStore selects the store of this host's master, unless a flag names a store.
func (f *storeClientFlags) defaultToOwnStore(set *pflag.FlagSet) {
	if slices.ContainsFunc([]string{"endpoints", "user", "cacert", "cert", "key"}, set.Changed) {
		return
	}
	m, err := readOwnMaster(access.DefaultDir)
	if err != nil || m.flags.Changed("etcd-servers") {
		return
	}
	own := net.JoinHostPort("127.0.0.1", m.setting("client-port"))
	if own != f.endpoints[0] {
		if conn, err := net.DialTimeout("tcp", f.endpoints[0], time.Second); err == nil {
			conn.Close()
			return // Another store is at the default endpoint.
		}
	}
	pki := filepath.Join(m.setting("data-dir"), "pki")
	client := filepath.Join(cmp.Or(m.setting("admin-cert-dir"), pki), "store-client")
	f.endpoints = []string{"https://" + own}
	f.certificates = tlsfiles.Files{Authority: filepath.Join(pki, "store-ca.crt"), Cert: client + ".crt", Key: client + ".key"}
}

// defaultToOwnBackup is a PreRunE that sets a missing --from to the backup target of this host's
// master. It adopts the master's environment too, which may have the target's credentials.
func defaultToOwnBackup(c *cobra.Command, _ []string) error {
	if c.Flags().Changed("from") {
		return nil
	}
	m, err := readOwnMaster(access.DefaultDir)
	switch {
	case errors.Is(err, bootstrap.ErrNoHost):
		return nil // The flag is then required.
	case err != nil:
		return fmt.Errorf("name a backup target with --from, because this host's settings cannot be read: %w", err)
	case m.setting("backup") == "":
		return errors.New("this master has no --backup: name a backup target with --from")
	}
	for _, variable := range m.environment {
		name, value, _ := strings.Cut(variable, "=")
		err = errors.Join(err, os.Setenv(name, value))
	}
	return errors.Join(err, c.Flags().Set("from", m.setting("backup")))
}
