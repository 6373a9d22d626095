package volumes

import (
	"flag"
	"fmt"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var scale = flag.Int("volumes.scale", 0, "pgbench's scale for TestDatabaseSurvives; 135 gives 2 GB, and 0 skips the test")

// PostgreSQL runs under pgbench while it is moved, loses its node twice, and then all hosts. The times
// are logged, and fail nothing.
func TestDatabaseSurvives(t *testing.T) {
	if *scale == 0 {
		t.Skip("run `make test-volume-copies`")
	}
	hosts := hosttest.NewSite(t)
	s := startSite(hosts, hosts.Bucket(t))
	db := &database{cluster: s.cluster, name: "db", bin: s.ImportPostgres(), port: 5432, mebibytes: 1024 + 20**scale}
	const claim = "data-db-0"
	client := func(program string, args ...string) *exec.Cmd {
		return exec.CommandContext(t.Context(), db.bin+"/"+program, append(args, db.connection())...)
	}
	run := func(program string, args ...string) {
		t.Helper()
		if out, err := client(program, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", program, err, out)
		}
	}
	db.create("null")
	db.createLedger()
	run("pgbench", "--initialize", "--init-steps=dtGvp", fmt.Sprint("--scale=", *scale))
	t.Log("the database has", db.mustQuery("SELECT pg_size_pretty(pg_database_size('postgres'))"))

	var history []acknowledged
	rounds := 0
	// The fault must keep what was committed before it began, and with lossless all that was acknowledged.
	underLoad := func(lossless bool, fault func()) {
		t.Helper()
		rounds++
		// The standard script writes all over the large tables.
		standard, stop := client("pgbench", "--no-vacuum", "--client=2", "--rate=200", "--time=3600"), db.pgbench(rounds)
		s.must(standard.Start())
		db.awaitCommits()
		count, err := strconv.Atoi(db.mustQuery(fmt.Sprintf("SELECT count(*) FROM ledger WHERE run = %d AND client = 0", rounds)))
		s.must(err)
		history = append(history, acknowledged{rounds, 0, count})
		fault()
		if acks := stop(); lossless {
			history = append(history, acks...)
		}
		_, _ = standard.Process.Kill(), standard.Wait()
		db.verify(history)
		if got := db.mustQuery(`SELECT count(DISTINCT sum) FROM (SELECT sum(abalance) FROM pgbench_accounts UNION SELECT sum(bbalance) FROM pgbench_branches
			UNION SELECT sum(tbalance) FROM pgbench_tellers UNION SELECT sum(delta) FROM pgbench_history) AS sums`); got != "1" {
			t.Fatal("pgbench's balances do not add up")
		}
		run("pg_amcheck", "--install-missing", "--jobs=2")
	}
	timed := func(line string) {
		t.Helper()
		start := time.Now()
		out := s.xebec(line)
		db.awaitReady()
		t.Logf("PostgreSQL answers %.1f s after `xebec %s`:\n%s", time.Since(start).Seconds(), line, out)
	}
	replace := func(lost ...*hosttest.Host) {
		for _, h := range lost {
			s.xebec("remove --yes --compromised " + h.Name) // That does not wait for a drain.
		}
		s.joinWorkers(lost...)
		s.ImportPostgres()
	}

	underLoad(true, func() {
		timed("volume move " + claim + " --to " + s.otherThan(db.node))
		t.Log("from the last commit to the first answer:", db.mustQuery("SELECT localtimestamp - max(mtime) FROM pgbench_history"))
	})

	lost := s.host(db.node)
	underLoad(false, func() {
		t.Logf("%+v", s.backUp(claim).Status.Backup.Moment)
		lost.Reinstall()
		timed("volume restore --yes " + claim)
	})
	replace(lost)

	lost = s.host(db.node)
	underLoad(false, func() {
		s.Kubectl("annotate", "pvc", claim, "volumes.xebec.io/standby-every=1m")
		s.refreshStandby(claim)
		t.Log("a refresh pauses for", s.Kubectl("get", "volumestandby", claim, "-o", "jsonpath={.status.paused}"))
		lost.Reinstall()
		timed("volume promote --yes " + claim)
	})
	replace(lost)

	underLoad(false, func() {
		s.backUp(claim)
		s.master.AwaitBackup()
		for _, h := range hosts.Hosts {
			h.Reinstall()
		}
		s.initialize("--recovery-key-file - --restore '" + s.target + "'")
		db.cluster = s.cluster
		replace(s.workers...)
		db.awaitReady()
	})
}
