package federation

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/linux/machine"
	"github.com/xebec-io/xebec/internal/testing/manualtest"
	"github.com/xebec-io/xebec/internal/testing/namespacetest"
	"github.com/xebec-io/xebec/test/program"
)

var laptop = flag.Bool("federation.laptop", false, "run the manual's walk-through")

// The commands are the manual's. Shell functions give both clusters names, directories and subnets of
// their own, no route out, and no add-ons.
func TestWalkThrough(t *testing.T) {
	if !*laptop {
		t.Skip("run `make test-federation`")
	}
	namespacetest.Need(t)
	dir, err := os.MkdirTemp("", "xebec") // sockets have short names
	if err != nil {
		t.Fatal(err)
	}
	xebec, id := program.Xebec(t), os.Getpid()
	t.Cleanup(func() {
		for _, name := range []string{"edge", "hub"} {
			if _, err := os.Stat(dir + "/" + name); err == nil {
				if out, err := exec.Command(xebec, "down", "--dir", dir+"/"+name).CombinedOutput(); err != nil {
					t.Errorf("down: %v\n%s", err, out)
					return
				}
			}
		}
		os.RemoveAll(dir)
	})
	functions := fmt.Sprintf(`
xebec() {
	verb=$1; shift
	case $verb in
	up) set -- --isolated --name xf%[3]d --subnet 10.218.%[4]d.0/24 --kubeconfig $KUBECONFIG --disable %[5]s "$@" ;;
	esac
	%[1]q $verb --dir %[2]s/hub "$@"
}
kubectl() { timeout 240 %[1]q kubectl --kubeconfig $KUBECONFIG "$@"; }
`, xebec, dir, id, byte(id), strings.Join(bootstrap.AddonNames(), ","))
	steps := manualtest.Steps(t, "docs/use/federation.md",
		"/var/lib/edge", dir+"/edge", "10.213.1.0/24", fmt.Sprintf("10.219.%d.0/24", byte(id)),
		"--name edge", fmt.Sprint("--name xg", id), "--context edge", fmt.Sprint("--context xg", id), "use-context xebec", fmt.Sprint("use-context xf", id),
	)
	shell := manualtest.Shell{Env: []string{"KUBECONFIG=" + dir + "/kubeconfig", "NO_PROXY=*"}, Prelude: functions}
	run := func(steps ...manualtest.Step) string {
		out, err := shell.Run(t.Context(), steps...)
		if t.Logf("%s", out); err != nil {
			t.Fatal(err)
		}
		return out
	}
	run(steps[0])
	// An isolated cluster has no default route, so its master gets one to the hub's address alone.
	if err := addRoute(dir+"/edge/master-1", net.IPv4(10, 218, byte(id), 1), net.IPv4(10, 219, byte(id), 1)); err != nil {
		t.Fatal(err)
	}
	out := run(steps[1:]...)
	if err := matches(out, `(?s)web +4/4.*web-hub +1/1.*web +3/3.*edge +Disconnected`); err != nil {
		t.Error("the output is not what the manual says")
	}
}

func addRoute(machineDir string, to, via net.IP) error {
	m, alive, err := machine.Find(machineDir)
	if !alive {
		return fmt.Errorf("%s does not run: %v", machineDir, err)
	}
	namespace, err := netns.GetFromPid(m.PID)
	if err != nil {
		return err
	}
	defer namespace.Close()
	inside, err := netlink.NewHandleAt(namespace)
	if err != nil {
		return err
	}
	defer inside.Close()
	return inside.RouteAdd(&netlink.Route{Dst: netlink.NewIPNet(to), Gw: via})
}
