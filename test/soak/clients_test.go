package soak

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/wait"
)

// errLost is the one failure that no fault excuses.
var errLost = errors.New("an acknowledged write is lost")

// A client repeats one request.
type client struct {
	name           string
	pause, timeout time.Duration
	do             func(context.Context) error
}

func (c *cluster) clients() []client {
	return []client{
		{"writes", 100 * time.Millisecond, 10 * time.Second, c.countInSecret()},
		{"database", 500 * time.Millisecond, 10 * time.Second, c.countInDatabase()},
		{"ingress", 100 * time.Millisecond, 10 * time.Second, c.getPage},
		{"churn", 5 * time.Second, 90 * time.Second, c.runJobs()},
		// That takes the kubelet's certificate, cluster DNS, a Service and a token of ten minutes.
		{"token", 10 * time.Second, 20 * time.Second, c.prints("system:serviceaccount:default:default", "kubectl exec api-client -- /xebec kubectl auth whoami")},
		{"metrics", 10 * time.Second, 20 * time.Second, c.prints(`"3"]`,
			`kubectl get --raw /apis/metrics.xebec.io/v1alpha1/prometheus/api/v1/query?query=sum(last_over_time(up{job="apiserver"}[1m]))`)},
		{"logs", 10 * time.Second, 20 * time.Second, c.prints("UPDATE counter", "logs -n default --since 30s --grep UPDATE")},
	}
}

func (cl client) request() error {
	ctx, cancel := context.WithTimeout(context.Background(), cl.timeout)
	defer cancel()
	return cl.do(ctx)
}

func (cl client) run(ctx context.Context, t *testing.T, open *windows) {
	const mostReported = 20
	var succeeded, excused, failed int
	for wait.For(ctx, cl.pause) {
		began := time.Now()
		switch err := cl.request(); {
		case err == nil:
			succeeded++
		case !errors.Is(err, errLost) && open.excuse(cl.name, began):
			excused++
		default:
			if failed++; failed <= mostReported {
				t.Errorf("%s %s: %v", began.Format(time.TimeOnly), cl.name, err)
			}
		}
	}
	t.Logf("%s: %d succeeded, %d failed in a window and %d outside", cl.name, succeeded, excused, failed)
}

// counting checks that each result of increment is above the last. One that failed may have counted.
func counting(increment func(context.Context) (int, error)) func(context.Context) error {
	last := 0
	return func(ctx context.Context) error {
		n, err := increment(ctx)
		if err != nil {
			return err
		}
		if n <= last {
			err = fmt.Errorf("%w: %d follows %d", errLost, n, last)
		}
		last = n
		return err
	}
}

func (c *cluster) countInSecret() func(context.Context) error {
	secrets := c.API.CoreV1().Secrets("default")
	return counting(func(ctx context.Context) (int, error) {
		secret, err := secrets.Get(ctx, "counter", metav1.GetOptions{})
		if err != nil {
			return 0, err
		}
		n, err := strconv.Atoi(string(secret.Data["n"]))
		if err != nil {
			return 0, err
		}
		secret.Data["n"] = fmt.Append(nil, n+1)
		_, err = secrets.Update(ctx, secret, metav1.UpdateOptions{})
		return n + 1, err
	})
}

func (c *cluster) countInDatabase() func(context.Context) error {
	return counting(func(ctx context.Context) (int, error) {
		out, err := output(exec.CommandContext(ctx, c.postgres+"/psql", "--no-psqlrc", "--quiet", "--tuples-only", "--command", "UPDATE counter SET n = n + 1 RETURNING n",
			fmt.Sprintf("host=%s user=postgres sslmode=disable gssencmode=disable", c.nodes[1].Address)))
		if err != nil {
			return 0, err
		}
		return strconv.Atoi(strings.TrimSpace(out))
	})
}

func (c *cluster) getPage(ctx context.Context) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.nodes[0].Address.String(), nil)
	if err != nil {
		return err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	if response.Body.Close(); response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}

// runJobs deletes the last namespace, runs a Job in a new one, and replaces the web servers.
func (c *cluster) runJobs() func(context.Context) error {
	manifest, round := c.manifest("job.yaml"), 0
	return func(ctx context.Context) error {
		round++
		namespace := fmt.Sprint("churn-", round)
		for _, line := range []string{
			"delete namespaces -l churn",
			"create -f - -n " + namespace,
			"wait job/job --for condition=Complete --timeout -1s -n " + namespace,
			"rollout restart deployment/web",
			"rollout status deployment/web",
		} {
			if _, err := c.xebec(ctx, strings.ReplaceAll(manifest, "NAMESPACE", namespace), strings.Fields("kubectl "+line)...); err != nil {
				return err
			}
		}
		return nil
	}
}

func (c *cluster) prints(want, line string) func(context.Context) error {
	return func(ctx context.Context) error {
		out, err := c.xebec(ctx, "", strings.Fields(line)...)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%s does not print %q: %s", line, want, out)
		}
		return err
	}
}

func (c *cluster) xebec(ctx context.Context, input string, args ...string) (string, error) {
	command := exec.CommandContext(ctx, c.Xebec, args...)
	command.Env, command.Stdin = append(os.Environ(), "KUBECONFIG="+c.Kubeconfig), strings.NewReader(input)
	return output(command)
}

func output(command *exec.Cmd) (string, error) {
	out, err := command.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", command, err, out[max(0, len(out)-1000):])
	}
	return string(out), err
}
