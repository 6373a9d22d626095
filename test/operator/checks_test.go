package operator

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// write is a Secret, so that a master with the wrong encryption key shows too.
type write struct {
	copies   map[*host]bool // the masters that it was read from
	backedUp bool
}

// call makes a request to one master, with the credentials on its disk.
func (w *world) call(h *host, build func(rest.Interface) *rest.Request) (rest.Result, error) {
	config, err := clientcmd.BuildConfigFromFlags(fmt.Sprintf("https://%s:6443", h.Address), h.path("var/lib/xebec/admin.conf"))
	if err != nil || h.off {
		return rest.Result{}, fmt.Errorf("%s is off or blank: %v", h.Name, err)
	}
	config.Timeout, config.Proxy = 3*time.Second, http.ProxyURL(nil)
	k, err := kubernetes.NewForConfig(config)
	if err != nil {
		return rest.Result{}, err
	}
	defer utilnet.CloseIdleConnectionsFor(k.RESTClient().(*rest.RESTClient).Client.Transport)
	result := build(k.CoreV1().RESTClient()).MaxRetries(0).Do(w.Context())
	return result, result.Error()
}

func (w *world) serves(h *host) bool {
	_, err := w.call(h, func(c rest.Interface) *rest.Request { return c.Get().AbsPath("/readyz") })
	return err == nil
}

func (w *world) put(h *host, name string) error {
	_, err := w.call(h, func(c rest.Interface) *rest.Request {
		return c.Post().Namespace("default").Resource("secrets").Body(&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: strings.ToLower(name)}})
	})
	return err
}

func (w *world) list(h *host) (list corev1.SecretList, _ error) {
	result, err := w.call(h, func(c rest.Interface) *rest.Request { return c.Get().Namespace("default").Resource("secrets") })
	if err == nil {
		err = result.Into(&list)
	}
	return list, err
}

// check writes through every master, and then reads through each that took the write. Of two
// clusters, each lacks the other's. It returns how many masters did both.
func (w *world) check() (working int) {
	w.Helper()
	w.serial++
	name := func(h *host) string { return fmt.Sprintf("check-%d-at-%s", w.serial, h.Name) }
	writers := slices.Clone(w.masters)
	var group sync.WaitGroup
	for i, h := range w.masters {
		group.Go(func() {
			if w.put(h, name(h)) != nil {
				writers[i] = nil
			}
		})
	}
	group.Wait()
	writers = slices.DeleteFunc(writers, func(h *host) bool { return h == nil })
	for _, h := range writers {
		w.writes[name(h)] = &write{copies: map[*host]bool{h: true}}
	}
	for _, h := range writers {
		list, err := w.list(h)
		if err != nil {
			w.logf("%s: %v", h.Name, err)
			continue
		}
		for name, write := range w.writes {
			if !slices.ContainsFunc(list.Items, func(s corev1.Secret) bool { return s.Name == name }) {
				w.Fatalf("in check %d, %s takes writes but lacks %s: that write is lost, or two clusters serve", w.serial, h.Name, name)
			}
			write.copies[h] = true
		}
		working++
	}
	w.checkFiles()
	w.checkApplication()
	return working
}

// forgetCopy notes that a master's data was destroyed.
func (w *world) forgetCopy(h *host) {
	for _, write := range w.writes {
		delete(write.copies, h)
	}
	w.unfinished = slices.DeleteFunc(w.unfinished, func(c command) bool { return c.on == h && strings.Contains(c.line, "xebec recover") })
}

// acceptLosses gives up what a command has announced as lost, and nothing else.
func (w *world) acceptLosses(c command, out string) {
	maps.DeleteFunc(w.writes, func(_ string, write *write) bool {
		recovered := strings.Contains(out, "continues with the data of this master") && strings.Contains(out, "are lost")
		return recovered && !write.copies[c.on] || strings.Contains(out, "as it was at") && !write.backedUp
	})
}

func (w *world) checkFiles() {
	snapshots, _ := filepath.Glob(w.backups + "/*/snapshot/????????????????-????????????????")
	for _, file := range snapshots {
		w.files[file] = true
	}
	for file := range w.files {
		if _, err := os.Stat(file); err != nil {
			w.Fatalf("a volume or a backup is gone: %v", err)
		}
	}
	crash := regexp.MustCompile(`(?m)^(panic|fatal error): (.*\n){1,20}`)
	for _, h := range w.hosts {
		logs, _ := filepath.Glob(h.path("var/lib/xebec/services/*/log"))
		for _, log := range logs {
			if text, _ := os.ReadFile(log); crash.Match(text) {
				w.Fatalf("%s: %s", log, crash.Find(text))
			}
		}
	}
}

const findApplication = "pgrep -f '^/xebec hello'"

func (w *world) checkApplication() {
	if w.container == "" {
		return
	}
	if now, _ := w.worker.Try(findApplication); now != w.container {
		w.Fatalf("the application was process %q, and is %q", w.container, now)
	}
}

// awaitApplication waits until the pod that the cluster knows is the one that runs.
func (w *world) awaitApplication() {
	w.Eventually("the application runs", func() (err error) {
		uid, err := w.masters[0].Try("xebec kubectl get pods -l app=web -o jsonpath='{.items[0].metadata.uid}{.items[0].metadata.deletionTimestamp}'")
		if err == nil {
			w.container, err = w.worker.Try(fmt.Sprintf(`p=$(%s) && grep -q %q "/proc/$p/mountinfo" && echo $p`, findApplication, uid))
		}
		return err
	})
}
