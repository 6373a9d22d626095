package apiserver

import (
	"context"
	"flag"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
)

var etcd = flag.String("etcd", "etcd", "path of that program")

// balance forwards one address to each member of the current store, as a load balancer would.
func balance(t *testing.T, current *atomic.Pointer[store]) *store {
	front := &store{clients: freeAddresses(t, 3)}
	for i, address := range front.clients {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		go func() {
			for in, err := l.Accept(); err == nil; in, err = l.Accept() {
				go func() {
					defer in.Close()
					if out, err := net.Dial("tcp", current.Load().clients[i]); err == nil {
						go func() { io.Copy(out, in); out.Close() }()
						io.Copy(in, out)
					}
				}()
			}
		}()
	}
	return front
}

// A running kube-apiserver moves from etcd to the store, and neither it nor its clients list again.
func TestMove(t *testing.T) {
	source := startCluster(t, *etcd)
	var current atomic.Pointer[store]
	current.Store(source)
	api := startAPIServer(t, balance(t, &current).endpoints())

	var lists atomic.Int64
	informer := cache.NewSharedInformer(cache.NewFilteredListWatchFromClient(api.CoreV1().RESTClient(), "configmaps", namespace, func(o *metav1.ListOptions) {
		if !o.Watch || o.SendInitialEvents != nil {
			lists.Add(1)
		}
	}), &corev1.ConfigMap{}, 0)
	go informer.RunWithContext(t.Context())
	eventually(t, "the informer has listed", informer.HasSynced)
	cacheStarts := func() (lines string) {
		metrics, err := api.RESTClient().Get().AbsPath("/metrics").DoRaw(t.Context())
		for line := range strings.Lines(string(metrics)) {
			if strings.HasPrefix(line, "apiserver_watch_cache_initializations_total") {
				lines += line
			}
		}
		if lines == "" {
			t.Fatalf("the metric is missing: %v", err)
		}
		return lines
	}

	var (
		mu           sync.Mutex
		acknowledged []string
		last         = time.Now()
		pause        time.Duration
		writers      sync.WaitGroup
	)
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	for range 4 {
		writers.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); writing.Err() == nil; <-pace {
				made, err := api.CoreV1().ConfigMaps(namespace).Create(writing, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "c"}}, metav1.CreateOptions{})
				if err == nil {
					mu.Lock()
					acknowledged, pause, last = append(acknowledged, made.Name), max(pause, time.Since(last)), time.Now()
					mu.Unlock()
				}
			}
		})
	}
	awaitWrites := func() {
		want := len(informer.GetStore().ListKeys()) + 1000
		eventually(t, "the informer sees more writes", func() bool { return len(informer.GetStore().ListKeys()) >= want })
	}
	awaitWrites()
	follower := startStore(t, "follow", source.endpoints())
	command := func(args ...string) *exec.Cmd {
		return exec.Command(follower.members[0].Path, append(args, "--endpoints", follower.endpoints())...)
	}
	eventually(t, "the store follows", func() bool { return command("store", "lag").Run() == nil })
	awaitWrites()
	listsBefore, startsBefore := lists.Load(), cacheStarts()

	out, err := command("store", "promote", "--max-pause=1m").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	current.Store(follower)
	for _, m := range source.members {
		m.Process.Kill()
	}

	awaitWrites()
	stop()
	writers.Wait()
	t.Logf("%s%d writes; the longest time without one was %v", out, len(acknowledged), pause)
	for _, name := range acknowledged {
		if _, err := api.CoreV1().ConfigMaps(namespace).Get(t.Context(), name, metav1.GetOptions{}); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the informer has "+name, func() bool { _, ok, _ := informer.GetStore().GetByKey(namespace + "/" + name); return ok })
	}
	if starts := cacheStarts(); lists.Load() != listsBefore || starts != startsBefore {
		t.Errorf("the informer listed %d more times. The watch caches before and after:\n%s\n%s", lists.Load()-listsBefore, startsBefore, starts)
	}
}
