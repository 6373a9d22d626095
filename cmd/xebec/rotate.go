package main

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/rotation"
)

func rotateCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the cluster's CAs or keys without an outage",
		Long: `Replace the cluster's CAs or keys without an outage. All masters first accept the new key, then use
it, and drop the old one when nothing needs it any more. Nothing restarts. All masters must be up.
If the command is interrupted, run it again.`,
		Example: "  sudo xebec rotate ca\n  sudo xebec rotate encryption-key",
	}
	c.AddCommand(
		rotateSubjectCommand(rotation.CAs, "Replace the three CAs and all certificates that Xebec has issued"),
		rotateSubjectCommand(rotation.ServiceAccountKey, "Replace the key that signs service account tokens, and the tokens of all pods"),
		rotateSubjectCommand(rotation.EncryptionKey, "Replace the key for encryption at rest, and encrypt all stored objects with it"),
		rotateRecoveryKeyCommand())
	return c
}

func rotateSubjectCommand(subject rotation.Subject, short string) *cobra.Command {
	var target access.Target
	config := rotation.Config{Subject: subject}
	c := &cobra.Command{
		Use:     string(subject),
		Short:   short,
		Example: "  sudo xebec rotate " + string(subject),
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if config.QuietPeriod < 0 || config.Timeout < 0 {
				return errors.New("--quiet-period and --timeout must not be negative")
			}
			config.Kubeconfig = target.Load
			return rotation.Run(c.Context(), config, c.OutOrStdout())
		},
	}
	f := c.Flags()
	target.AddFlags(f)
	f.BoolVar(&config.KeepOld, "keep-old", false, "stop while the old one is still accepted; a second run finishes")
	f.DurationVar(&config.QuietPeriod, "quiet-period", rotation.DefaultQuietPeriod, "how long the old one must be unused before it is dropped")
	if subject != rotation.EncryptionKey {
		f.DurationVar(&config.Timeout, "timeout", 5*time.Minute, "how long to wait for clients that still use the old one")
		f.BoolVar(&config.Force, "force", false, "drop the old one even if clients use it or nodes do not respond")
		c.MarkFlagsMutuallyExclusive("keep-old", "force")
	}
	return c
}

func rotateRecoveryKeyCommand() *cobra.Command {
	var target access.Target
	c := &cobra.Command{
		Use:   string(rotation.RecoveryKey),
		Short: "Make a new recovery key for the backups, and print it once",
		Long: `Make a new recovery key, and print it once. From now on, backups hold the cluster's keys encrypted
for it. Keep the previous recovery key for as long as you keep backups from before.`,
		Example: "  sudo xebec rotate recovery-key",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			config, err := target.Load()
			if err != nil {
				return err
			}
			return bootstrap.RotateRecoveryKey(c.Context(), config, c.OutOrStdout())
		},
	}
	target.AddFlags(c.Flags())
	return c
}
