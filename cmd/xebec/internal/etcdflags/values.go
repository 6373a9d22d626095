package etcdflags

import (
	"strings"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"github.com/xebec-io/xebec/etcd/membership"
)

// list is a comma-separated flag. As in etcd, and unlike pflag's StringSlice, a repeated flag
// replaces the earlier value, quotes have no meaning, and "" is a list of one empty string.
type list struct {
	set    func(items []string) error
	values func() []string
}

func (l *list) Set(text string) error { return l.set(strings.Split(text, ",")) }
func (l *list) Type() string          { return "stringSlice" }
func (l *list) String() string        { return "[" + strings.Join(l.values(), ",") + "]" }

func addList(set *pflag.FlagSet, value *list, name, usage string) {
	set.Var(value, name, usage)
	if len(value.values()) == 0 {
		set.Lookup(name).DefValue = "" // not shown in the help
	}
}

// stringsVar defines a list of strings.
func stringsVar(set *pflag.FlagSet, p *[]string, name string, defaults []string, usage string) {
	*p = defaults
	addList(set, &list{
		set:    func(items []string) error { *p = items; return nil },
		values: func() []string { return *p },
	}, name, usage)
}

// urlsVar defines a sorted list of distinct URLs. As in etcd, an empty value changes nothing.
func urlsVar(set *pflag.FlagSet, p *types.URLs, name, defaultURL, usage string) {
	if defaultURL != "" {
		*p = types.MustNewURLs([]string{defaultURL})
	}
	addList(set, &list{
		set: func(items []string) error {
			if len(items) == 1 && items[0] == "" {
				return nil
			}
			urls, err := membership.ParseURLs(items)
			if err == nil {
				*p, err = types.NewURLs(urls)
			}
			return err
		},
		values: func() []string { return p.StringSlice() },
	}, name, usage)
}
