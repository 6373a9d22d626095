package apply

import (
	"bufio"
	"flag"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

var (
	clientFlag  = flag.String("apply.client", "", "`program` that is built with the tag client")
	windowsFlag = flag.String("apply.windows", "", "`program` for Windows")
	wineFlag    = flag.String("apply.wine", "", "`directory` that wine.sh has filled")
	nextFlag    = flag.String("apply.next", "", "`program` for Linux that differs from the one under test")
)

func TestClient(t *testing.T) {
	if *clientFlag == "" {
		t.Skip("run `make test-clients`")
	}
	s := newSite(t, 1)
	s.client = []string{*clientFlag}
	s.useClient(func(path string) string { return path })
}

func TestClientForWindows(t *testing.T) {
	if *windowsFlag == "" {
		t.Skip("run `make test-clients`")
	}
	s := newSite(t, 1)
	s.client = []string{"wine", *windowsFlag}
	windowsPath := func(path string) string { return "Z:" + strings.ReplaceAll(path, "/", `\`) }
	s.env = append(s.env, "WINEPREFIX="+*wineFlag, "WINEDEBUG=-all", "WINEPATH="+windowsPath(s.Dir))
	t.Cleanup(func() {
		stop := exec.Command("wineserver", "--kill")
		stop.Env = s.env
		_ = stop.Run() // It may have stopped by itself.
	})
	// Wine has no OpenSSH, so a batch file prints what Linux's prints.
	settings, err := exec.Command("ssh", "-G", "-T", "-F", s.SSHConfig(), s.Hosts[0].Address.String()).Output()
	s.Must(err)
	s.Must(os.WriteFile(filepath.Join(s.Dir, "settings"), []byte(strings.NewReplacer("\n", "\r\n", s.Dir, "Z:"+s.Dir).Replace(string(settings))), 0o600))
	s.Must(os.WriteFile(filepath.Join(s.Dir, "ssh.bat"), []byte("@type "+windowsPath(s.Dir)+`\settings`+"\r\n"), 0o700))
	s.useClient(windowsPath)
}

// useClient runs each command of a client. local converts a path to the client's form.
func (s *site) useClient(local func(string) string) {
	host := s.Hosts[0]
	s.fails("needs Linux", "init", "--address", "192.0.2.1")
	s.fails("needs Linux", "store", "follow")
	s.fails("KUBECONFIG", "status")

	const addons = "addons: {load-balancer: off, snapshots: off, volumes: off, gateway-api: off, ingress: off, metrics: off, dashboard: off}\n"
	programs := fmt.Sprintf("programs: {%s: %q}\n", runtime.GOARCH, local(s.Xebec))
	file := s.file
	write := func(parts ...string) {
		s.Must(os.WriteFile(file, []byte("ssh: {config: ssh/config}\nhosts:\n"+entry(host, "master")+addons+strings.Join(parts, "")), 0o600))
	}
	s.file = local(file)
	write()
	s.refuses("--yes", "only a client", "programs:")
	write(programs, "settings: {max-pod: 50}\n")
	s.refuses("--yes", "max-pods")
	write(programs, "settings: {max-pods: many}\n")
	s.refuses("--yes", "max-pods", "many")
	host.Run("test ! -e /var/lib/xebec")
	write(programs, "settings: {max-pods: 50}\n")
	s.apply("--yes --kubeconfig-out new/cluster.conf", "XEBEC-RECOVERY", "The cluster matches")
	write("settings: {max-pods: 60}\n") // Only new hosts and upgrades need a program.
	s.apply("--yes", "max-pods")

	s.env = append(s.env, "KUBECONFIG=new/cluster.conf")
	s.prints("1 voter", "status")
	s.prints("60", "kubectl", "get", "nodes", "-o", "jsonpath={..capacity.pods}")
	s.prints("xebec version", "kubectl", "-n", "kube-system", "exec", "deployment/coredns", "--", "xebec", "--version")
	s.prints("created", "kubectl", "create", "deployment", "web", "--image", "xebec.io/none", "--replicas", "0")
	s.prints("updated", "kubectl", "set", "resources", "deployment/web", "--requests", "cpu=1000")
	s.prints("scaled", "kubectl", "scale", "deployment/web", "--replicas", "1")
	s.prints("cpu", "why", "deployment/web")
	s.prints("ScalingReplicaSet", "logs", "--events", "deployment/web")
	s.Must(os.WriteFile(filepath.Join(s.Dir, "anna.conf"), []byte(s.prints("current-context", "user", "add", "anna", "--role", "view")), 0o600))
	s.prints("web", "kubectl", "--kubeconfig", "anna.conf", "get", "deployments")
	s.prints("", "user", "revoke", "anna")
	s.useDashboard()

	s.fails("only a client", "upgrade", "--yes")
	s.prints("", "upgrade", "--yes", "--binary", local(*nextFlag))
	host.Run("cmp /usr/local/bin/xebec " + *nextFlag)
	s.prints("", "upgrade", "--yes", "--rollback")
	host.Run("cmp /usr/local/bin/xebec " + s.Xebec)
	s.prints("", "upgrade", "--yes", "-f", s.file, "--binary", local(*nextFlag))
	host.Run("cmp /usr/local/bin/xebec " + *nextFlag)
}

func (s *site) useDashboard() {
	dashboard := s.xebec("dashboard", "--open=false")
	out, err := dashboard.StdoutPipe()
	s.Must(err)
	s.Must(dashboard.Start())
	defer func() {
		s.Must(dashboard.Process.Kill())
		_ = dashboard.Wait()
	}()
	var link string
	for lines := bufio.NewScanner(out); link == "" && lines.Scan(); {
		link = regexp.MustCompile(`http://\S+`).FindString(lines.Text())
	}
	jar, err := cookiejar.New(nil)
	s.Must(err)
	response, err := (&http.Client{Jar: jar, Transport: &http.Transport{}}).Get(link)
	s.Must(err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		s.Errorf("the dashboard responds with %s", response.Status)
	}
}

// prints repeats a command until its standard output has want. The command must never fail if want
// is empty.
func (s *site) prints(want string, args ...string) (stdout string) {
	s.Helper()
	s.Eventually(strings.Join(args, " "), func() error {
		var stderr strings.Builder
		cmd := s.xebec(args...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if stdout = string(out); err == nil && strings.Contains(stdout, want) {
			return nil
		}
		if want == "" {
			s.Fatalf("%s: %v\n%s%s", args, err, out, &stderr)
		}
		return fmt.Errorf("%v; want %q in:\n%s%s", err, want, out, &stderr)
	})
	return stdout
}

func (s *site) fails(want string, args ...string) {
	s.Helper()
	if out, err := s.xebec(args...).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		s.Errorf("%s: %v; want a failure with %q:\n%s", args, err, want, out)
	}
}
