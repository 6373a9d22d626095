//go:build differential

package differential

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/pki"
	accounttoken "github.com/xebec-io/xebec/internal/token"
)

var (
	reference = flag.String("reference", "", "the kube-apiserver to compare with")
	manager   = flag.String("controller-manager", "", "the kube-controller-manager to compare with")
	keep      = flag.String("keep", "", "folder that keeps the reference's answers for the next run")
	report    = flag.String("report", "differences.txt", "file for what differs in each answer")
)

// TestAnswers sends the corpus to both servers and compares their responses. The table goes to the
// log, and every difference to the report. It fails for a difference without a reason, and for a
// reason without a difference.
func TestAnswers(t *testing.T) {
	cases, err := Corpus()
	if err != nil {
		t.Fatal(err)
	}
	ours, err := startOurs(t).Ask(t.Context(), cases)
	if err != nil {
		t.Fatal(err)
	}
	theirs := referenceAnswers(t, cases)

	var details strings.Builder
	explained := map[*Reason]int{}
	equal, total := map[string]int{}, map[string]int{}
	for _, c := range cases {
		for _, r := range c.Requests {
			total[c.Kind]++
			lines := Compare(ours[r.Name], theirs[r.Name])
			if len(lines) == 0 {
				equal[c.Kind]++
				continue
			}
			reason := Explain(r.Name, lines)
			if explained[reason]++; reason == nil {
				t.Errorf("%s differs for no known reason: %s", r.Name, lines[0])
			}
			fmt.Fprintf(&details, "%s\n\t%s\n", r.Name, strings.Join(lines, "\n\t"))
		}
	}
	if err := os.WriteFile(*report, []byte(details.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	logReasons(t, Reasons, explained)
	t.Log("\n" + table(cases, equal, total))
}

func startOurs(t *testing.T) *Server {
	s, _ := startOurAPI(t)
	return s
}

func startOurAPI(t *testing.T) (*Server, *apitest.Server) {
	authority, err := pki.NewAuthority("accounts", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	issuer, err := accounttoken.NewIssuer("https://kubernetes.default.svc", authority.Key)
	if err != nil {
		t.Fatal(err)
	}
	server := apitest.Start(t, func(c *apiserver.Config) { c.Tokens = issuer })
	admin := &authn.User{Name: "admin", UID: "admin", Groups: []string{authn.Masters, authn.Authenticated}}
	transport := client.InProcess(server.Handler(), admin).Transport
	return &Server{Client: &http.Client{Transport: transport}, URL: server.Rest.Host}, server
}

func table(cases []Case, equal, total map[string]int) string {
	var out strings.Builder
	w := tabwriter.NewWriter(&out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "kind\trequests\tequal")
	var seen []string
	all, same := 0, 0
	for _, c := range cases {
		if !slices.Contains(seen, c.Kind) {
			seen = append(seen, c.Kind)
			fmt.Fprintf(w, "%s\t%d\t%d\n", c.Kind, total[c.Kind], equal[c.Kind])
			all, same = all+total[c.Kind], same+equal[c.Kind]
		}
	}
	fmt.Fprintf(w, "all\t%d\t%d\n", all, same)
	w.Flush()
	return out.String()
}
