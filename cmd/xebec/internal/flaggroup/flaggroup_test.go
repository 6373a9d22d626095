package flaggroup

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func execute(t *testing.T, args ...string) (output, name string) {
	t.Helper()
	run := func(*cobra.Command, []string) {}
	c := &cobra.Command{Use: "serve", Short: "Serve", Example: "  serve --name a", Run: run}
	c.CompletionOptions.DisableDefaultCmd = true
	sub := &cobra.Command{Use: "check", Short: "Check the data", Run: run}
	sub.Flags().Bool("deep", false, "read everything")
	c.AddCommand(sub)
	Add(c,
		Group{"Member", func(set *pflag.FlagSet) {
			set.StringVar(&name, "name", "", "member name")
			set.String("dir", "", "data directory")
		}},
		Group{"Hidden", func(set *pflag.FlagSet) {
			set.Bool("old", false, "")
			set.Lookup("old").Hidden = true
		}})
	var out strings.Builder
	c.SetOut(&out)
	c.SetArgs(args)
	if err := c.Execute(); err != nil {
		t.Fatal(err)
	}
	return out.String(), name
}

func TestHelp(t *testing.T) {
	const want = `Serve

Usage:
  serve [flags]
  serve [command]

Examples:
  serve --name a

Available Commands:
  check       Check the data

Member flags:
      --name string   member name
      --dir string    data directory

Other flags:
  -h, --help   help for serve
`
	if got, _ := execute(t, "--help"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
	if got, _ := execute(t, "check", "--help"); !strings.Contains(got, "\nFlags:\n      --deep") || strings.Contains(got, "--name") {
		t.Errorf("help of the subcommand:\n%s", got)
	}
}

func TestFlagsAreParsed(t *testing.T) {
	if _, name := execute(t, "--name", "a", "--old"); name != "a" {
		t.Errorf("name is %q", name)
	}
}
