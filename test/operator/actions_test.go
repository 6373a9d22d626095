package operator

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

type action struct {
	name        string
	weight      int
	hosts       string        // the indexes of those that it applies to
	needsHealth bool          // it is only the first of a step
	takes       time.Duration // about how long its command runs; 0: it is not interrupted
	do          func(w *world, h *host, limit time.Duration)
}

func actions() []action {
	const masters, all = "012", "0123"
	rotate := func(subject string) func(*world, *host, time.Duration) {
		return func(w *world, h *host, limit time.Duration) {
			w.begin(command{h, "xebec rotate --quiet-period 1s " + subject}, limit)
		}
	}
	return []action{
		{"kill", 4, all, false, 0, (*world).kill},
		{"off", 5, all, false, 0, (*world).switchOff},
		{"wipe", 6, masters, false, 0, (*world).wipe},
		{"damage", 2, masters, false, 0, (*world).damage},
		{"reinstall", 2, "12", false, 0, (*world).reinstall},
		{"fill", 4, masters, false, 0, (*world).fill},
		{"partition", 4, all, false, 0, (*world).partition},
		{"remove", 2, all, false, time.Second, (*world).remove},
		{"join", 2, all, true, 3 * time.Second, (*world).rejoin},
		{"recover", 6, masters, true, 12 * time.Second, (*world).recover},
		{"restore", 4, masters, true, 4 * time.Second, (*world).restore},
		{"rollback", 1, masters, true, 0, (*world).rollBack},
		{"rotate-ca", 1, masters, false, 3 * time.Second, rotate("ca")},
		{"rotate-key", 3, masters, false, time.Second, rotate("encryption-key")},
		{"upgrade", 1, masters, false, 20 * time.Second, (*world).upgrade},
	}
}

// patience is how long an operator watches a command that may be waiting for a broken host.
const patience = 45 * time.Second

func (w *world) act(text string) {
	w.logf("%s", text)
	parts := strings.Split(text+":0:0", ":")
	i := slices.IndexFunc(actions(), func(a action) bool { return a.name == parts[0] })
	index, _ := strconv.Atoi(parts[1])
	milliseconds, err := strconv.Atoi(parts[2])
	if i < 0 || err != nil || !strings.Contains(actions()[i].hosts, parts[1]) {
		w.Fatalf("%q is no NAME:HOST[:MILLISECONDS] of the table in actions_test.go", text)
	}
	actions()[i].do(w, w.hosts[index], cmp.Or(time.Duration(milliseconds)*time.Millisecond, patience))
}

func (w *world) kill(h *host, _ time.Duration) {
	if !h.off {
		h.Run("pkill -KILL -f '^/usr/local/bin/xebec (server|node)' || true")
	}
}

func (w *world) switchOff(h *host, _ time.Duration) {
	if h.powerOff(); h == w.worker {
		w.container = ""
	}
}

// destroy runs a script in the store's directory while the host is off.
func (w *world) destroy(h *host, script string) {
	h.powerOff()
	w.Must(exec.Command("sh", "-c", `[ ! -d "$0" ] || { cd "$0" && `+script+`; }`, h.path(storeDir)).Run())
	w.forgetCopy(h)
	w.start(h)
}

func (w *world) wipe(h *host, _ time.Duration) { w.destroy(h, "rm -rf ../store") }

func (w *world) damage(h *host, _ time.Duration) {
	w.destroy(h, `find . -path './member/wal/*' -type f -size +4k -exec dd if=/dev/urandom of={} bs=4k count=1 conv=notrunc status=none \;`)
}

func (w *world) reinstall(h *host, _ time.Duration) {
	h.powerOff()
	w.Must(os.RemoveAll(h.path("var/lib/xebec")))
	maps.DeleteFunc(w.files, func(file string, _ bool) bool { return strings.HasPrefix(file, h.Dir+"/") })
	w.forgetCopy(h)
	h.outside, h.listed = true, true
}

// fill also restarts the services, which must start on a full disk.
func (w *world) fill(h *host, _ time.Duration) {
	w.Eventually("shrink the disk to its content", func() error {
		var disk unix.Statfs_t
		w.Must(unix.Statfs(h.path("var/lib"), &disk))
		return unix.Mount("", h.path("var/lib"), "", unix.MS_REMOUNT, fmt.Sprint("nr_blocks=", max(1, disk.Blocks-disk.Bfree)))
	})
	h.full = true
	w.kill(h, 0)
}

// partition leaves the test its own access to the host.
func (w *world) partition(h *host, _ time.Duration) {
	if h.cut = !h.off; h.cut {
		h.Run(fmt.Sprintf(`nft 'table ip cut { chain in { type filter hook input priority -500; iifname eth0 ip saddr != %s drop; };
			chain out { type filter hook output priority 500; oifname eth0 ip daddr != %[1]s drop; }; }'`, w.Bridge.Address.Addr()))
	}
}

// remove leaves the host running. If the command fails, the healing runs it again.
func (w *world) remove(h *host, limit time.Duration) {
	i := slices.IndexFunc(w.masters, func(m *host) bool { return m != h && !m.outside && w.serves(m) })
	if i < 0 {
		return
	}
	out, ok := w.run(command{w.masters[i], "xebec remove --yes " + h.Name}, limit)
	if strings.Contains(out, "drain the node") && !strings.Contains(out, "of claim default/"+h.Name) {
		w.Fatal("the removal did not name the host's volume")
	}
	if !h.outside && (strings.Contains(out, "only voting master") || strings.Contains(out, "would lose its quorum")) {
		return
	}
	h.outside, h.listed = true, !ok && !strings.Contains(out, "has no host")
	if h == w.worker {
		w.container = ""
	}
}

func (w *world) rejoin(h *host, limit time.Duration) {
	if w.remove(h, 0); h.outside && !h.listed {
		w.join(h, limit)
	}
}

// join also leaves a backup in a directory that the reset deletes.
func (w *world) join(h *host, limit time.Duration) {
	i := slices.IndexFunc(w.masters, func(m *host) bool { return !m.outside && w.serves(m) })
	if i < 0 {
		return
	}
	line, err := w.masters[i].Try(fmt.Sprint("xebec token create --master=", h != w.worker, " | grep -o 'xebec join.*'"))
	if err != nil {
		return
	}
	if saved := rand.Text() + ".db"; os.WriteFile(h.path(storeDir+"/"+saved), nil, 0o600) == nil {
		w.files[h.path("var/lib/xebec/kept-backups/"+saved)] = true
	}
	h.powerOn()
	h.Run("xebec reset --yes --keep-volumes")
	w.forgetCopy(h)
	w.install(h)
	h.outside = false
	w.begin(command{h, strings.TrimSpace(line) + h.joinFlags}, limit)
}

// recover gives the other masters up, although they keep their disks and return as a majority.
func (w *world) recover(h *host, limit time.Duration) {
	for _, m := range w.masters {
		if m != h {
			m.powerOff()
		}
	}
	w.begin(command{h, "xebec recover --yes"}, limit)
}

func (w *world) stopMasters() {
	for _, m := range w.masters {
		if !m.off && !m.outside {
			m.Run("xebec stop")
		}
	}
}

func (w *world) restore(h *host, limit time.Duration) {
	w.stopMasters()
	w.begin(command{h, "echo " + w.recoveryKey + " | xebec init --recovery-key-file - --replace --restore " + w.backups}, limit)
}

// rollBack returns all masters to a time before the application existed, as snapshots of virtual
// machines would. The worker must keep it running.
func (w *world) rollBack(h *host, _ time.Duration) {
	h.Run("xebec kubectl get daemonset web -o json >/root/web.json && xebec kubectl delete daemonset web --cascade=foreground")
	w.container = ""
	offline := func(script string) {
		w.stopMasters()
		for _, m := range w.masters {
			m.Run("cd " + storeDir + " && " + script)
		}
		w.start(w.masters...)
		w.Eventually("a quorum", func() error { return w.put(h, rand.Text()) })
	}
	offline("cp -a member /root/member")
	for range 200 { // more than a start of the masters writes
		w.Eventually("write", func() error { return w.put(h, rand.Text()) })
	}
	h.Run("xebec kubectl create -f /root/web.json")
	w.awaitApplication()
	offline("rm -r member && mv /root/member .")
	h.Shows("xebec status | grep "+w.worker.Name, "has lost writes")
	w.checkApplication()
	w.container = ""
	h.Run("xebec kubectl create -f /root/web.json")
}

// upgrade goes to the same program with another build ID.
func (w *world) upgrade(h *host, limit time.Duration) {
	if h.off || h.outside || slices.ContainsFunc(w.unfinished, func(c command) bool { return strings.Contains(c.line, "upgrade") }) {
		return
	}
	text, err := os.ReadFile(w.Xebec)
	w.Must(err)
	copy(text[bytes.Index(text, []byte("\x04\x00\x00\x00Go\x00\x00"))+8:][:83], strings.Repeat(rand.Text(), 4))
	w.program = filepath.Join(w.Dir, rand.Text())
	w.Must(os.WriteFile(w.program, text, 0o755))
	w.begin(command{h, "xebec upgrade --yes --timeout 2m --binary " + w.program}, limit)
}
