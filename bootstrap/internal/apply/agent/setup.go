//go:build linux && !client

package agent

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/addon"
	"github.com/xebec-io/xebec/bootstrap/internal/host"
	"github.com/xebec-io/xebec/internal/configfile"
	"github.com/xebec-io/xebec/internal/disk"
)

func (s *server) check(ctx context.Context) (netip.Addr, error) {
	config, err := os.CreateTemp("/run", "xebec-check-*.yaml")
	if err != nil {
		return netip.Addr{}, err
	}
	// Unlinked at once, so that the settings do not outlast a killed step.
	defer config.Close()
	_, err = config.Write(s.Setup.Files[configfile.Default])
	if err = errors.Join(os.Remove(config.Name()), err); err != nil {
		return netip.Addr{}, err
	}
	args := append(slices.Clone(s.Setup.Args), fmt.Sprint("--config=/proc/self/fd/", config.Fd()))
	return s.commands.Check(ctx, s.Setup, args, s.progress)
}

// setUp runs init or join, also to complete an earlier run.
func (s *server) setUp(ctx context.Context) error {
	old, err := readFiles(s.Setup.Files)
	if err != nil {
		return err
	}
	// The services of a failed run may still have the settings that made it fail.
	if r, err := host.ReadRecord(dir); err == nil && !maps.EqualFunc(old, s.Setup.Files, bytes.Equal) {
		if err := stop(ctx, r, host.Master, host.Node); err != nil {
			return err
		}
	}
	if err := s.install(old); err != nil {
		return err
	}
	if s.Action == Init {
		// Add-ons come after the joins, which then need not wait for their pods.
		err = s.commands.Init(ctx, append(s.Setup.Args, "--disable="+strings.Join(addon.Names(), ",")), s.progress)
	} else {
		err = s.commands.Join(ctx, s.Setup.Args, s.Setup.Master, s.Token, s.progress)
	}
	if errors.Is(err, host.ErrRejected) {
		return errors.Join(err, writeFiles(old))
	} else if err != nil {
		return err
	}
	return s.recordApplied()
}

func (s *server) restart(ctx context.Context) error {
	before, err := host.ReadRecord(dir)
	if err != nil {
		return err
	}
	old, err := readFiles(s.Setup.Files)
	if err != nil {
		return err
	}
	if err = s.install(old); err == nil {
		err = s.commands.Restart(ctx, s.Setup, s.progress)
	}
	if err == nil {
		return s.recordApplied()
	}
	if errors.Is(err, host.ErrRejected) {
		return errors.Join(fmt.Errorf("%w\nNo service was stopped", err), writeFiles(old))
	}
	undo := errors.Join(writeFiles(old), before.Write(dir), stop(ctx, before, s.Setup.Services...))
	if undo = errors.Join(undo, s.commands.Start(ctx, io.Discard)); undo != nil {
		return fmt.Errorf("%w\nThe host does not start with its previous settings either: %w", err, undo)
	}
	return fmt.Errorf("%w\nThe host runs with its previous settings again", err)
}

// reset also deletes the configuration file, if it is ours: it may hold credentials.
func (s *server) reset(ctx context.Context) error {
	if err := s.commands.Reset(ctx, s.progress); err != nil {
		return err
	}
	if text, _ := os.ReadFile(configfile.Default); bytes.HasPrefix(text, []byte(Header)) { // it may be missing
		return os.Remove(configfile.Default)
	}
	return nil
}

func stop(ctx context.Context, r *host.Record, roles ...host.Role) error {
	var errs []error
	for _, role := range roles {
		errs = append(errs, host.NewLocal(dir, r).Services.Stop(ctx, role.Service()))
	}
	return errors.Join(errs...)
}

// install writes the files, and sets the variables that init and join pass on to the services.
func (s *server) install(old map[string][]byte) error {
	for name, value := range s.Setup.Environment {
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	if config := old[configfile.Default]; len(config) > 0 && !bytes.HasPrefix(config, []byte(Header)) {
		if err := disk.ReplaceFile(SavedConfig, config, 0o600); err != nil {
			return err
		}
	}
	return writeFiles(s.Setup.Files)
}

func (s *server) recordApplied() error {
	r, err := host.ReadRecord(dir)
	if err != nil {
		return err
	}
	r.Applied = s.Setup.Digests
	return r.Write(dir)
}

// readFiles returns the present content of the same paths, or nil for those that are missing.
func readFiles(paths map[string][]byte) (map[string][]byte, error) {
	files := map[string][]byte{}
	for path := range paths {
		text, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		files[path] = text
	}
	return files, nil
}

// writeFiles deletes the files whose content is nil. New files are readable only by root.
func writeFiles(files map[string][]byte) error {
	for path, text := range files {
		var err error
		if text == nil {
			if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
				continue
			}
		} else if err = os.MkdirAll(filepath.Dir(path), 0o755); err == nil {
			err = disk.ReplaceFile(path, text, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
