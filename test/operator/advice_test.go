package operator

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// heal repairs power, network and disks. All else it does only when a message says so, or as the
// manual has it for a command that was interrupted and for a host that is new.
func (w *world) heal() {
	for _, h := range w.hosts {
		if h.cut {
			h.Run("nft delete table ip cut")
		}
		if h.full {
			w.Must(unix.Mount("", h.path("var/lib"), "", unix.MS_REMOUNT, diskSize))
		}
		h.cut, h.full = false, false
	}
	w.finish("--restore")
	w.start(slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.outside })...)
	ctx, cancel := context.WithTimeout(w.Context(), 2*hosttest.Limit)
	defer cancel()
	for err := w.followAdvice(); err != nil; err = w.followAdvice() {
		if !wait.For(ctx, time.Second) {
			w.Fatalf("the advice did not lead back to health: %v", err)
		}
	}
	if w.container == "" {
		w.awaitApplication()
	}
	w.awaitBackup()
	w.advice = ""
	w.logf("healthy")
}

// finish runs the unfinished commands again that contain a text.
func (w *world) finish(text string) {
	w.unfinished = slices.DeleteFunc(w.unfinished, func(c command) bool {
		if !strings.Contains(c.line, text) {
			return false
		}
		if c.on.outside {
			if !strings.Contains(c.line, "rotate") && !strings.Contains(c.line, "upgrade") {
				return true
			}
			c.on = w.masters[slices.IndexFunc(w.masters, func(m *host) bool { return !m.outside })]
		}
		if c.on.powerOn(); strings.Contains(c.line, "--restore") {
			w.stopMasters()
			defer w.start(w.masters...)
		}
		out, ok := w.run(c, 0)
		if !ok && strings.Contains(c.line, "xebec join") && (strings.Contains(out, "`xebec reset`") || strings.Contains(out, "xebec token create")) {
			c.on.outside, c.on.listed = true, true
			return true
		}
		return ok
	})
}

// followAdvice takes one round of actions, and returns nil if none was needed.
func (w *world) followAdvice() error {
	problem := errors.New("no master is set up")
	for _, h := range w.masters {
		if h.outside {
			continue
		}
		out, err := h.Try("xebec status --check")
		if problem = err; err == nil && !strings.Contains(out, "3 voters, quorum 2, 3 healthy") {
			problem = errors.New(out)
		}
		if w.advice += out; w.serves(h) {
			if line := regexp.MustCompile(`xebec recover --above \d+`).FindString(out); line != "" {
				w.run(command{h, line + " --yes"}, 0)
			}
			return errors.Join(problem, w.completeCluster(problem == nil))
		}
	}
	if strings.Contains(w.advice, "`xebec recover`") {
		w.regainQuorum()
	}
	return fmt.Errorf("no master serves: %v", problem)
}

func (w *world) regainQuorum() {
	var withoutData []*host
	masters := slices.DeleteFunc(slices.Clone(w.masters), func(h *host) bool { return h.outside && !h.listed || h.off })
	for _, h := range masters {
		if out, ok := w.run(command{h, "xebec recover --yes"}, 0); ok {
			h.outside, h.listed = false, false
			return
		} else if strings.Contains(out, "`xebec init --restore`") {
			withoutData = append(withoutData, h)
		}
	}
	if len(withoutData) == len(masters) {
		w.restore(withoutData[0], 0)
		w.start(masters...)
	}
}

// completeCluster brings all hosts into a cluster that serves.
func (w *world) completeCluster(healthy bool) error {
	for _, h := range w.masters {
		if !h.outside && !healthy && !w.serves(h) {
			if out, _ := h.Try("tail -n 3 /var/lib/xebec/services/xebec-master/log"); strings.Contains(out, "`xebec reset`") {
				w.logf("%s", out)
				h.outside, h.listed = true, true
			}
		}
	}
	busy := len(w.unfinished) > 0 || slices.ContainsFunc(w.hosts, func(h *host) bool { return h.outside })
	for _, h := range w.hosts {
		if h.listed {
			w.remove(h, 0)
		}
	}
	w.finish("")
	for _, h := range w.hosts {
		if h.outside && !h.listed {
			w.join(h, 0)
		}
	}
	if busy || !healthy {
		return fmt.Errorf("%d commands are unfinished", len(w.unfinished))
	}
	for _, h := range []*host{w.hosts[0], w.worker} { // A node counts as Ready for a while after it has left.
		if _, err := h.Try("curl -fsSk -m 5 https://127.0.0.1:6444/readyz"); err != nil {
			return err
		}
	}
	if w.check() < len(w.masters) {
		return errors.New("a master takes no writes")
	}
	return nil
}

func (w *world) awaitBackup() {
	var needed int64
	w.Eventually("the backup has all writes", func() error {
		if needed == 0 {
			list, err := w.list(w.masters[0])
			if err != nil {
				return err
			}
			needed, _ = strconv.ParseInt(list.ResourceVersion, 10, 64)
		}
		out, _ := w.masters[0].Try("xebec status")
		if found := regexp.MustCompile(`(?i)backup.*revision (\d+)`).FindStringSubmatch(out); found != nil {
			if restorable, _ := strconv.ParseInt(found[1], 10, 64); restorable >= needed {
				return nil
			}
		}
		return errors.New(out)
	})
	for _, write := range w.writes {
		write.backedUp = true
	}
}
