// Package etcdctl drives real store processes with the stock tools of etcd.
//
// The tools are built from their published modules, which the go.mod in peer pins. The scripts in
// testdata are what a user of etcd would type.
package etcdctl

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/internal/testing/buildtest"
	"github.com/xebec-io/xebec/test/program"
)

// patience is how long a script waits for what must happen; a busy machine takes far longer than usual.
const patience = 2 * time.Minute

// names are the members that the scripts know.
var names = []string{"a", "b", "c", "d"}

func TestScripts(t *testing.T) {
	tools := build(t)
	testscript.Run(t, testscript.Params{
		Dir: "testdata",
		Setup: func(env *testscript.Env) error {
			env.Setenv("PATH", tools+string(filepath.ListSeparator)+os.Getenv("PATH"))
			env.Setenv("ETCDCTL_DIAL_TIMEOUT", "1m")
			env.Setenv("ETCDCTL_COMMAND_TIMEOUT", "1m")
			return addresses(env)
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"eventually": eventually,
			"lines":      lines,
			"findleader": findLeader,
		},
	})
}

// build makes a directory with xebec, and etcd's own etcd, etcdctl and etcdutl.
func build(t *testing.T) string {
	dir := t.TempDir()
	if err := os.Symlink(program.Xebec(t), filepath.Join(dir, "xebec")); err != nil {
		t.Fatal(err)
	}
	for tool, module := range map[string]string{"etcd": "server", "etcdctl": "etcdctl", "etcdutl": "etcdutl"} {
		if err := buildtest.Build("peer", filepath.Join(dir, tool), "go.etcd.io/etcd/"+module+"/v3"); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// addresses gives each member its own loopback address, and one port for both its URLs. All flags
// are then known before the first member starts, and no port can be taken in between.
func addresses(env *testscript.Env) error {
	for range 100 {
		network := fmt.Sprintf("127.%d.%d", 1+rand.IntN(254), rand.IntN(255))
		clients, peers := 10_000+rand.IntN(10_000), 20_000+rand.IntN(10_000)
		free := true
		for i := range names {
			for _, port := range []int{clients, peers} {
				l, err := net.Listen("tcp", fmt.Sprintf("%s.%d:%d", network, i+1, port))
				if err != nil {
					free = false
					continue
				}
				l.Close()
			}
		}
		if !free {
			continue
		}
		var cluster, endpoints []string
		for i, name := range names {
			client, peer := fmt.Sprintf("%s.%d:%d", network, i+1, clients), fmt.Sprintf("http://%s.%d:%d", network, i+1, peers)
			env.Setenv("client_"+name, client)
			env.Setenv("peer_"+name, peer)
			if i < 3 {
				cluster, endpoints = append(cluster, name+"="+peer), append(endpoints, client)
			}
		}
		env.Setenv("cluster", strings.Join(cluster, ","))
		env.Setenv("ETCDCTL_ENDPOINTS", strings.Join(endpoints, ","))
		return nil
	}
	return fmt.Errorf("no free addresses on the loopback device")
}

// eventually repeats a command until it succeeds.
func eventually(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: eventually command...")
	}
	for deadline := time.Now().Add(patience); ts.Exec(args[0], args[1:]...) != nil; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			ts.Fatalf("still fails: %s", strings.Join(args, " "))
		}
	}
}

// lines runs a long-running command until it has printed the given number of lines.
func lines(ts *testscript.TestScript, neg bool, args []string) {
	var n int
	if neg || len(args) < 2 {
		ts.Fatalf("usage: lines count command...")
	}
	if _, err := fmt.Sscan(args[0], &n); err != nil {
		ts.Fatalf("count: %v", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(filepath.SplitList(ts.Getenv("PATH"))[0], args[1]), args[2:]...)
	cmd.Env = append(os.Environ(), "ETCDCTL_ENDPOINTS="+ts.Getenv("ETCDCTL_ENDPOINTS"))
	out, err := cmd.StdoutPipe()
	ts.Check(err)
	ts.Check(cmd.Start())
	scanner := bufio.NewScanner(out)
	for n > 0 && scanner.Scan() {
		fmt.Fprintln(ts.Stdout(), scanner.Text())
		n--
	}
	cancel()
	_ = cmd.Wait() // it was killed
	if n > 0 {
		ts.Fatalf("%d lines are missing", n)
	}
}

// findLeader sets $leader to the name of the member that leads, and $other to that of another one.
func findLeader(ts *testscript.TestScript, _ bool, _ []string) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(ts.Getenv("ETCDCTL_ENDPOINTS"), ",")})
	ts.Check(err)
	defer c.Close()
	for ctx.Err() == nil {
		for i, name := range names[:3] {
			s, err := c.Status(ctx, ts.Getenv("client_"+name))
			if err == nil && s.Leader == s.Header.MemberId {
				ts.Setenv("leader", name)
				ts.Setenv("other", names[(i+1)%3])
				return
			}
		}
	}
	ts.Fatalf("there is no leader")
}
