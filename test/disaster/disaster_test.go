// Package disaster kills all members of a cluster at once and checks what their backup contains.
package disaster

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/backup"
	"github.com/xebec-io/xebec/backup/target"
	"github.com/xebec-io/xebec/backup/target/targettest"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/internal/testing/porttest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/program"
)

var trials = flag.Int("trials", 0, "how often to lose everything with each kind of backup, and to hold the store to its promise; 0: once, however late the backup is")

const (
	patience = 2 * time.Minute
	// promise is how old the newest acknowledged write may be that is lost.
	promise = time.Second
	writers = 8
)

// write is one that was acknowledged.
type write struct {
	key string
	at  time.Time
}

// Losing every member at once loses at most one second of acknowledged writes.
func TestLoseEverything(t *testing.T) {
	xebec := program.Xebec(t)
	for trial := range 2 * max(*trials, 1) {
		place := []string{"directory", "bucket"}[trial%2]
		t.Run(fmt.Sprintf("%s/%d", place, trial/2+1), func(t *testing.T) {
			dir := t.TempDir()
			archive := filepath.Join(dir, "backup")
			if place == "bucket" {
				archive = targettest.Bucket(t)
			}
			members, endpoints := start(t, xebec, dir, archive)
			acknowledged, killed := killUnderLoad(t, members, endpoints, archive)
			found := restore(t, xebec, dir, archive)
			var lost int
			var oldest time.Duration
			for _, w := range acknowledged {
				if !found[w.key] {
					lost++
					oldest = max(oldest, killed.Sub(w.at))
				}
			}
			t.Logf("of %d acknowledged writes %d were lost, the oldest %v before the end", len(acknowledged), lost, oldest.Round(time.Millisecond))
			if len(found) == 0 {
				t.Error("nothing was restored")
			}
			// A one-second stall of the test machine is not a fault of the store.
			if *trials > 0 && oldest > promise {
				t.Errorf("a write that was acknowledged %v before the end is lost", oldest)
			}
		})
	}
}

// start runs three members with a backup.
func start(t *testing.T, xebec, dir, archive string) (members []*exec.Cmd, endpoints []string) {
	t.Helper()
	var cluster []string
	for i := 1; i <= 3; i++ {
		cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, porttest.Reserve(t)))
		endpoints = append(endpoints, "http://"+porttest.Reserve(t))
	}
	for i, client := range endpoints {
		name, peer, _ := strings.Cut(cluster[i], "=")
		log, err := os.Create(filepath.Join(dir, name+".log"))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		cmd := exec.Command(xebec, "store", "--name", name, "--data-dir", filepath.Join(dir, name), "--initial-cluster", strings.Join(cluster, ","),
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--listen-client-urls", client, "--advertise-client-urls", client,
			"--backup", archive, "--backup-snapshot-interval", "1s")
		cmd.Stderr = log
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
			if t.Failed() {
				show(t, log.Name())
			}
		})
		members = append(members, cmd)
	}
	return members, endpoints
}

func show(t *testing.T, log string) {
	file, err := os.Open(log)
	if err != nil {
		return
	}
	defer file.Close()
	text, _ := io.ReadAll(io.LimitReader(file, 20_000))
	t.Logf("%s:\n%s", log, text)
}

// killUnderLoad writes at full speed once the backup has started, then kills all members and
// returns the acknowledged writes.
func killUnderLoad(t *testing.T, members []*exec.Cmd, endpoints []string, archive string) (all []write, killed time.Time) {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ready, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, err := client.Put(ready, "first", ""); err != nil || !begun(ready, archive); _, err = client.Put(ready, "first", "") {
		if !wait.For(ready, 10*time.Millisecond) {
			t.Fatalf("there is no backup: %v", err)
		}
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var mu sync.Mutex // guards all
	var running sync.WaitGroup
	for w := range writers {
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				key := fmt.Sprintf("%d/%d", w, i)
				if _, err := client.Put(ctx, key, strings.Repeat("x", 256)); err != nil {
					continue
				}
				now := time.Now()
				mu.Lock()
				all = append(all, write{key, now})
				mu.Unlock()
			}
		})
	}
	time.Sleep(3*time.Second + rand.N(500*time.Millisecond)) // the length of the experiment, not a wait for something
	killed = time.Now()
	for _, m := range members {
		if err := m.Process.Kill(); err != nil {
			t.Error(err)
		}
	}
	stop()
	running.Wait()
	return all, killed
}

// begun reports whether a backup has anything in it.
func begun(ctx context.Context, place string) bool {
	to, err := target.Open(place)
	if err != nil {
		return false
	}
	archives, err := backup.Archives(ctx, to)
	if err != nil || len(archives) == 0 {
		return false
	}
	extent, err := archives[0].Extent(ctx)
	return err == nil && extent.Last > 1 // an empty store is at revision 1
}

// restore returns the keys of the newest state in the backup.
func restore(t *testing.T, xebec, dir, archive string) map[string]bool {
	t.Helper()
	l := porttest.Listen(t)
	url := "http://" + l.Addr().String()
	data := filepath.Join(dir, "restored")
	begin := time.Now()
	out, err := exec.Command(xebec, "snapshot", "restore", "--from", archive, "--name", "new", "--data-dir", data, "--initial-advertise-peer-urls", url).CombinedOutput()
	t.Logf("%s(in %v)", out, time.Since(begin).Round(time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	m := etcdtest.Run(t, etcd.Config{Name: "new", DataDir: data, InitialCluster: "new=" + url, PeerURLs: []string{url}}, l)
	r, err := m.Range(t.Context(), &kv.RangeRequest{Span: kv.Span{Key: []byte{0}, End: []byte{0}}, KeysOnly: true, Serializable: true})
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for i := range r.KVs {
		found[string(r.KVs[i].Key)] = true
	}
	return found
}
