package volumes

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/test/internal/uptest"
)

var rounds = flag.Int("volumes.rounds", 1, "how often PostgreSQL goes through each fault")

// database is a StatefulSet with one PostgreSQL, which the test reaches at a host port.
type database struct {
	cluster
	namespace     string // empty: default
	name, bin     string
	port          int
	node, address string // where its volume is
	mebibytes     int    // the size of its claim
}

// acknowledged is the number of transactions whose commit a client of a pgbench run has seen.
type acknowledged struct{ run, client, count int }

// PostgreSQL runs under pgbench through one fault after the other. After each, it has every
// transaction that it acknowledged, and no partial one.
func (c cluster) testPostgres() {
	bin := c.ImportPostgres()
	db := &database{cluster: c, name: "db", bin: bin, port: 5432, mebibytes: 256}
	db.create("null")
	db.createLedger()
	var history []acknowledged
	run := 0
	underLoad := func(name string, fault func()) {
		run++
		started, stop := time.Now(), db.pgbench(run)
		db.awaitCommits()
		fault()
		acks := stop()
		history = append(history, acks...)
		db.verify(history)
		c.Logf("%s: nothing lost of %v (run, client, commits), %v", name, acks, time.Since(started).Round(time.Second))
	}
	// pgbench does not reconnect, so commits after a fault show that it did not disturb the database.
	for range *rounds {
		underLoad("pod deleted", db.deletePod)
		underLoad("node's process killed", func() { c.killNodeProcess(db.node); c.Up(); db.awaitCommits() })
		underLoad("node rebooted", func() { c.PowerOff(db.node); c.Up(); db.awaitReady() })
		underLoad("volume expanded", db.expand)
		underLoad("master lost", func() { c.PowerOff(c.Leader()); db.awaitCommits(); db.deletePod(); c.Up() })
	}

	var before []acknowledged
	underLoad("snapshot taken", func() {
		count, err := strconv.Atoi(db.mustQuery(fmt.Sprintf("SELECT count(*) FROM ledger WHERE run = %d AND client = 0", run)))
		c.must(err)
		before = append([]acknowledged{{run, 0, count}}, history...)
		c.apply("{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshot, metadata: {name: db}, spec: {source: {persistentVolumeClaimName: data-db-0}}}")
		c.waitFor("volumesnapshot/db", "{.status.readyToUse}", "true")
		db.awaitCommits()
		db.mustQuery("CREATE TABLE after_snapshot ()")
	})
	restored := &database{cluster: c, name: "restored", bin: bin, port: 5433, mebibytes: db.mebibytes}
	restored.create("{apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: db}")
	restored.verify(before)
	if restored.mustQuery("SELECT to_regclass('after_snapshot')") != "" {
		c.Error("the restored database has a table that was created after the snapshot")
	}

	c.Kubectl("delete", "--timeout", uptest.Limit.String(), "statefulset/db", "statefulset/restored", "volumesnapshot/db", "pvc/data-db-0", "pvc/data-restored-0")
	c.Eventually("nothing is left of the volumes", func() error { return c.onlyVolumesOf(nil) })
}

func (d *database) createLedger() {
	d.mustQuery(`CREATE TABLE accounts AS SELECT generate_series(1, 10000) AS id, 0::bigint AS balance; ALTER TABLE accounts ADD PRIMARY KEY (id);
		CREATE TABLE ledger (run int, client int, n int, amount int, PRIMARY KEY (run, client, n))`)
}

func (d *database) create(dataSource string) {
	d.Helper()
	d.apply(d.manifest(dataSource))
	d.awaitReady()
}

func (d *database) manifest(dataSource string) string {
	manifest, err := os.ReadFile("testdata/postgres.yaml")
	d.must(err)
	values := map[string]string{
		"NAME": d.name, "IMAGE": uptest.PostgresImage, "BIN": d.bin, "PORT": strconv.Itoa(d.port), "SIZE": fmt.Sprint(d.mebibytes, "Mi"), "SOURCE": dataSource,
	}
	return os.Expand(string(manifest), func(name string) string { return values[name] })
}

// awaitReady waits until the database answers queries.
func (d *database) awaitReady() {
	d.Helper()
	ready, namespace := false, cmp.Or(d.namespace, "default")
	defer func() {
		if !ready {
			fmt.Fprintln(d.Output(), d.Kubectl("describe", "pods,pvc", "-n", namespace), d.Kubectl("logs", d.name+"-0", "-n", namespace))
		}
	}()
	d.Eventually(d.name+" answers", func() error {
		pod, err := d.API.CoreV1().Pods(namespace).Get(d.Context(), d.name+"-0", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if pod.Status.HostIP == "" {
			return errors.New("its pod has not started")
		}
		d.node, d.address = pod.Spec.NodeName, pod.Status.HostIP
		_, err = d.query("SELECT 1")
		return err
	})
	ready = true
}

// connection returns libpq's settings. The keepalives end a connection to a node that is off.
func (d *database) connection() string {
	return fmt.Sprintf("host=%s port=%d user=postgres sslmode=disable gssencmode=disable connect_timeout=5 keepalives_idle=2 keepalives_interval=2", d.address, d.port)
}

func (d *database) query(sql string) (string, error) {
	out, err := exec.CommandContext(d.Context(), d.bin+"/psql", "--no-psqlrc", "--no-align", "--tuples-only", "--command", sql, d.connection()).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", sql, err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

func (d *database) mustQuery(sql string) string {
	d.Helper()
	result, err := d.query(sql)
	d.must(err)
	return result
}

// pgbench starts clients that run until they lose their connections. stop makes sure that they do,
// and returns what pgbench's log of finished transactions has.
func (d *database) pgbench(run int) (stop func() []acknowledged) {
	const clients = 4
	log := filepath.Join(d.TempDir(), "log")
	var output bytes.Buffer
	command := exec.CommandContext(d.Context(), d.bin+"/pgbench", "--no-vacuum", "--file=testdata/transfer.sql", "--define=n=0", fmt.Sprint("--define=run=", run),
		fmt.Sprint("--client=", clients), "--rate=300", "--time=3600", "--log", "--log-prefix="+log, d.connection())
	command.Stdout, command.Stderr = &output, &output
	d.must(command.Start())
	return func() (acks []acknowledged) {
		d.mustQuery("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'pgbench'")
		_ = command.Wait() // it fails because its clients were cut off
		lines, err := os.ReadFile(fmt.Sprint(log, ".", command.Process.Pid))
		if err != nil || len(lines) == 0 {
			d.Fatalf("pgbench logged no transaction: %v\n%s", err, &output)
		}
		for client := range clients {
			acks = append(acks, acknowledged{run, client, strings.Count("\n"+string(lines), fmt.Sprintf("\n%d ", client))})
		}
		return acks
	}
}

// awaitCommits waits for 100 more transactions.
func (d *database) awaitCommits() {
	d.Helper()
	enough := "SELECT count(*) >= 100 + " + d.mustQuery("SELECT count(*) FROM ledger") + " FROM ledger"
	d.Eventually("pgbench commits", func() error {
		if d.mustQuery(enough) != "t" {
			return errors.New("too few transactions")
		}
		return nil
	})
}

func (d *database) verify(history []acknowledged) {
	d.Helper()
	var counts, want []string
	for _, a := range history {
		counts = append(counts, fmt.Sprintf("(SELECT count(*) FROM ledger WHERE run = %d AND client = %d AND n <= %d)", a.run, a.client, a.count))
		want = append(want, strconv.Itoa(a.count))
	}
	if got := d.mustQuery("SELECT " + strings.Join(counts, ", ")); got != strings.Join(want, "|") {
		d.Fatalf("%s has lost transactions: of %v it has %s", d.name, history, got)
	}
	if off := d.mustQuery("SELECT (SELECT sum(balance) FROM accounts) - (SELECT sum(amount) FROM ledger)"); off != "0" {
		d.Fatalf("the accounts of %s differ from its ledger by %s", d.name, off)
	}
}

func (d *database) deletePod() {
	d.Helper()
	pods := d.API.CoreV1().Pods("default")
	d.Eventually("delete the pod", func() error { return pods.Delete(d.Context(), d.name+"-0", metav1.DeleteOptions{}) })
	d.Eventually("the pod is replaced", func() error {
		pod, err := pods.Get(d.Context(), d.name+"-0", metav1.GetOptions{})
		if err == nil && pod.DeletionTimestamp != nil {
			err = errors.New("it is terminating")
		}
		return err
	})
	d.awaitReady()
}

// expand adds 128 MiB to the volume. The pod is restarted, because not every kernel lets a mounted
// file system grow.
func (d *database) expand() {
	d.Helper()
	before := d.fileSystemSize()
	d.mebibytes += 128
	claim, size := "pvc/data-"+d.name+"-0", resource.NewQuantity(int64(d.mebibytes)<<20, resource.BinarySI).String()
	d.Kubectl("patch", claim, "--patch", `{"spec":{"resources":{"requests":{"storage":"`+size+`"}}}}`)
	d.waitFor("pv/"+d.Kubectl("get", claim, "-o", "jsonpath={.spec.volumeName}"), "{.spec.capacity.storage}", size)
	d.deletePod()
	d.waitFor(claim, "{.status.capacity.storage}", size)
	if after := d.fileSystemSize(); after < before+100<<20 || after > int64(d.mebibytes)<<20 {
		d.Fatalf("the file system went from %d to %d bytes for a claim of %s", before, after, size)
	}
}

func (d *database) fileSystemSize() int64 {
	d.Helper()
	var fs unix.Statfs_t
	d.must(unix.Statfs(fmt.Sprintf("/proc/%d/root/data", d.process(d.node, "-D", "/data/db")), &fs))
	return int64(fs.Blocks) * fs.Bsize
}
