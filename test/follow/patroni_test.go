package follow

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

var patroni = flag.String("follow.patroni", "", "path of Patroni")

const patroniConfig = `
scope: db
name: %[1]s
restapi: {listen: "%[2]s", connect_address: "%[2]s"}
bootstrap: {dcs: {ttl: 30, loop_wait: 2, retry_timeout: 10}, initdb: [no-sync]}
postgresql:
  listen: "%[3]s"
  connect_address: "%[3]s"
  data_dir: %[4]s/data
  pgpass: %[4]s/pgpass
  bin_dir: %[5]s
  parameters: {unix_socket_directories: %[4]s}
  authentication: {superuser: {username: postgres}, replication: {username: replicator, password: test}}
`

// startPatroni returns the process, and a function that points it to another store.
func startPatroni(t *testing.T, name string, store *cluster) (*process, func(*cluster)) {
	p := newProcess(t)
	must(0, os.Chmod(filepath.Dir(p.dir), 0o755))
	must(0, os.Chmod(p.dir, 0o777))
	config := fmt.Sprintf(patroniConfig, name, porttest.Reserve(t), porttest.Reserve(t), p.dir, must(filepath.Glob("/usr/lib/postgresql/*/bin"))[0])
	configure := func(c *cluster) {
		hosts := strings.ReplaceAll(strings.Join(c.urls, ","), "http://", "")
		must(0, os.WriteFile(p.dir+"/config.yaml", fmt.Appendf(nil, "%setcd3: {hosts: %q}\n", config, hosts), 0o644))
	}
	configure(store)
	p.args = []string{"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups", "--reset-env", "--pdeathsig=TERM", *patroni, p.dir + "/config.yaml"}
	p.start()
	t.Cleanup(func() { // so that it stops PostgreSQL
		p.cmd.Process.Signal(syscall.SIGTERM)
		p.cmd.Wait()
	})
	return p, func(c *cluster) {
		configure(c)
		p.kill() // A reload ignores the hosts, and a clean stop gives up the lock.
		p.start()
	}
}

func TestPatroni(t *testing.T) {
	if *patroni == "" {
		t.Skip("a long test: make test-follow")
	}
	const leads, follows = "the leader with the lock", "following a leader"
	source := startSource(t, 3)
	follower := source.startFollower(3)
	awaitCycles := func(p *process, text string, n int) {
		for range n {
			before := strings.Count(p.log(), text)
			waittest.UntilTrue(t, text, func() bool { return strings.Count(p.log(), text) > before })
		}
	}
	primary, movePrimary := startPatroni(t, "a", source)
	awaitCycles(primary, leads, 1)
	replica, moveReplica := startPatroni(t, "b", source)
	awaitCycles(replica, follows, 1)
	lock := func(c *cluster) string {
		var r *clientv3.GetResponse
		waittest.Retry(t, func(ctx context.Context) (err error) { r, err = c.Get(ctx, "/service/db/leader"); return err })
		if len(r.Kvs) == 0 {
			t.Fatal("nobody has the lock")
		}
		return fmt.Sprintf("%s since revision %d", r.Kvs[0].Value, r.Kvs[0].CreateRevision)
	}
	before := lock(source)

	follower.awaitRevision(2)
	follower.promote()
	movePrimary(follower)
	moveReplica(follower)
	source.kill()

	awaitCycles(primary, leads, 20) // which take longer than the lock's TTL
	awaitCycles(replica, follows, 1)
	if after := lock(follower); after != before || strings.Contains(strings.ToLower(primary.log()), "demot") {
		t.Errorf("the primary was demoted, or the lock %s is now %s", before, after)
	}
}
