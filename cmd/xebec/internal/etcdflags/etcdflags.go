// Package etcdflags reads the configuration of `xebec store` as etcd reads its own: from flags,
// from ETCD_* environment variables, or from a YAML file.
//
// Whatever etcd 3.7 accepts has one of three outcomes here. It means the same; or it tunes
// something that Xebec does not have, and gets a warning; or Xebec cannot honor it, and the error
// wraps ErrUnsupported. A setting that restricts access never gets only a warning. Some input that
// etcd rejects is accepted. differential_test.go checks all this against etcd's own parser.
package etcdflags

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/pkg/v3/flags"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/cmd/xebec/internal/flaggroup"
	"github.com/xebec-io/xebec/internal/input"
)

// Errors of Parse that callers can test for.
var (
	// ErrHelp and ErrVersion mean that the arguments ask for the help or the version.
	ErrHelp    = flag.ErrHelp
	ErrVersion = errors.New("version requested")
	// ErrUnsupported means that a setting asks for something that Xebec does not do.
	ErrUnsupported = errors.New("is not supported")
)

const envPrefix = "ETCD"

// Groups returns the flags for the command's help. The groups in extra are listed with them.
func Groups(extra ...flaggroup.Group) []flaggroup.Group { return new(settings).groups(extra) }

// Parse reads the arguments and the environment, or the configuration file that they name. The
// flags in extra are set from the same sources.
func Parse(args, environment []string, extra ...flaggroup.Group) (bootstrap.StoreConfig, error) {
	s := newSettings(extra)
	if err := s.readArgs(args); err != nil {
		return bootstrap.StoreConfig{}, err
	}
	variables := etcdVariables(environment)
	var err error
	if path := cmp.Or(s.configFile, variables[flags.FlagToEnv(envPrefix, "config-file")]); path != "" {
		s = newSettings(extra)
		if err = s.readFile(path); err != nil {
			err = fmt.Errorf("read the configuration file %s: %w", path, err)
		}
	} else {
		err = s.readEnvironment(variables)
	}
	if err == nil {
		err = s.complete()
	}
	return s.StoreConfig, err
}

// newSettings returns the defaults. It also resets the variables of the flags in extra.
func newSettings(extra []flaggroup.Group) *settings {
	s := &settings{set: pflag.NewFlagSet("store", pflag.ContinueOnError)}
	for _, group := range s.groups(extra) {
		group.Define(s.set)
	}
	s.set.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "duration" {
			input.Convert(f, input.Days)
		}
	})
	return s
}

func (s *settings) warn(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

// readArgs parses the command line with package flag, as etcd does. Unlike pflag it accepts long
// flags with one dash.
func (s *settings) readArgs(args []string) error {
	parser := flag.NewFlagSet("store", flag.ContinueOnError)
	parser.SetOutput(io.Discard)
	s.set.VisitAll(func(f *pflag.Flag) {
		define := parser.Func
		if f.NoOptDefVal != "" {
			define = parser.BoolFunc
		}
		define(f.Name, "", func(value string) error {
			if _, replaces := f.Value.(*list); replaces && f.Changed {
				s.warn("--%s is repeated, and only its last value counts: separate several values with commas", f.Name)
			}
			return setFlag(f, value)
		})
	})
	version := parser.Bool("version", false, "")
	switch err := parser.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return ErrHelp
	case err != nil:
		return fmt.Errorf(`%w; see "xebec store --help"`, err)
	case parser.NArg() > 0:
		return fmt.Errorf(`%q is not a flag or a command; a boolean flag takes its value as --flag=false`, parser.Arg(0))
	case *version || slices.Equal(args, []string{"-v"}): // etcd ignores -v among other flags
		return ErrVersion
	}
	return nil
}

// setFlag is FlagSet.Set without its error text, which every source has in its own form.
func setFlag(f *pflag.Flag, value string) error {
	f.Changed = true
	return f.Value.Set(value)
}

// etcdVariables returns the ETCD_* variables. As in etcd, an empty one counts as not set.
func etcdVariables(environment []string) map[string]string {
	variables := map[string]string{}
	for _, entry := range environment {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, envPrefix+"_") && value != "" {
			variables[name] = value
		}
	}
	return variables
}

// readEnvironment sets the flags that have a variable and are not on the command line.
func (s *settings) readEnvironment(variables map[string]string) error {
	byVariable := map[string]*pflag.Flag{}
	s.set.VisitAll(func(f *pflag.Flag) { byVariable[flags.FlagToEnv(envPrefix, f.Name)] = f })
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		switch f := byVariable[name]; {
		case f == nil:
			s.warn("the environment variable %s is unknown and has no effect", name)
		case f.Changed:
			s.warn("the environment variable %s is overridden by --%s", name, f.Name)
		default:
			if err := setFlag(f, variables[name]); err != nil {
				return fmt.Errorf("invalid value %q for %s: %w", variables[name], name, err)
			}
		}
	}
	// etcd does not require this of a configuration file.
	if s.set.Changed("listen-client-urls") && !s.set.Changed("advertise-client-urls") {
		return errors.New("--advertise-client-urls is required when --listen-client-urls is set explicitly")
	}
	return nil
}
