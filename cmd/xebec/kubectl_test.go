package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/release"
)

// asProgram makes the test binary run main. kubectl exits the process, so it needs one of its own.
const asProgram = "XEBEC_TEST_AS_PROGRAM"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

func TestKubectlBehavesLikeUpstream(t *testing.T) {
	s, home := apitest.Start(t), t.TempDir()
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(home, name)
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
		return path
	}
	kubeconfig := write("config", fmt.Sprintf("current-context: c\ncontexts: [{name: c, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: %q}}]\n", s.HTTP(t).Host))
	kuberc := write("kuberc", "apiVersion: kubectl.config.k8s.io/v1beta1\nkind: Preference\naliases: [{name: ns, command: get, appendArgs: [namespaces]}]\n")
	write("kubectl-hello", "#!/bin/sh\nexec \"$KUBECTL_PATH\" get namespaces \"$@\"\n")
	kubectl := func(args string) *exec.Cmd {
		c := exec.CommandContext(t.Context(), os.Args[0], append(strings.Fields("kubectl "+args), "--kubeconfig="+kubeconfig)...)
		c.Env = []string{asProgram + "=1", "HOME=" + home, "PATH=" + home, "KUBERC=" + kuberc, "GORACE=atexit_sleep_ms=0"}
		return c
	}
	for _, group := range []string{"a.example.com", "z.example.com"} {
		crd := fmt.Sprintf(`{"metadata":{"name":"widgets.%s"},"spec":{"group":%[1]q,"scope":"Cluster",
			"names":{"plural":"widgets","kind":"Widget","shortNames":["wg"]},
			"versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object"}}}]}}`, group)
		api := s.Discovery().RESTClient()
		if err := api.Post().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions").Body([]byte(crd)).Do(t.Context()).Error(); err != nil {
			t.Fatal(err)
		}
		err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, time.Minute, true, func(ctx context.Context) (bool, error) {
			return api.Get().AbsPath("/apis", group, "v1/widgets").Do(ctx).Error() == nil, nil
		})
		if err != nil {
			t.Fatalf("wait for the group %s: %v", group, err)
		}
	}

	for _, c := range []struct {
		args, once string // the output must have the text exactly once
		exit       int
	}{
		{"version", "Client Version: " + release.Kubernetes + "\n", 0},
		{"get wg", "could also match", 0},
		{"get --no-such-flag", "unknown flag", 1},
		{"hello", "kube-system", 0},
		{"ns", "kube-system", 0},
		{"label ns default a=b --record -o yaml", "change-cause: kubectl label ns default", 0},
	} {
		command := kubectl(c.args)
		out, err := command.CombinedOutput()
		if strings.Count(string(out), c.once) != 1 || command.ProcessState.ExitCode() != c.exit {
			t.Errorf("kubectl %s: want %q once and exit code %d, got %v:\n%s", c.args, c.once, c.exit, err, out)
		}
	}

	proxy := kubectl("proxy --port=0")
	out, err := proxy.StdoutPipe()
	if err := errors.Join(err, proxy.Start()); err != nil {
		t.Fatal(err)
	}
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	defer time.AfterFunc(30*time.Second, func() { proxy.Process.Kill() }).Stop()
	if err := errors.Join(proxy.Process.Signal(syscall.SIGTERM), proxy.Wait()); !strings.Contains(fmt.Sprint(err), "terminated") {
		t.Errorf("kubectl proxy did not end on the first signal: %v", err)
	}
}
