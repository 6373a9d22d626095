package hosts

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var fullDisks = flag.Bool("hosts.disks", false, "run the tests of full disks")

const (
	mountTmpfs = "mount -t tmpfs -o size=1500m,nr_inodes=10000 disk /var/lib/xebec"
	mountExt4  = "truncate -s 1500m /root/disk && mkfs.ext4 -q /root/disk && mount -o loop /root/disk /var/lib/xebec && rmdir /var/lib/xebec/lost+found"

	inFiller   = "mountpoint -q /var/lib/xebec && mkdir -p /var/lib/xebec/filler && cd /var/lib/xebec/filler || exit; "
	fillBlocks = inFiller + "for size in 50M 1M 4K; do while f=$(mktemp -p .) && fallocate -l $size $f; do :; done; done"
	fillInodes = inFiller + "! seq -f $$-%g 10000 | xargs touch 2>/dev/null"
	freeDisk   = "rm -r /var/lib/xebec/filler"
	// killServices kills the supervisors' process groups.
	killServices = `for f in /var/lib/xebec/services/xebec-*/pid; do read pid rest <$f && kill -9 -$pid || exit; done`
)

func siteForDisks(t *testing.T, hosts int, mount string) *hosttest.Site {
	if !*fullDisks {
		t.Skip("run `make test-disks`")
	}
	s := hosttest.NewSite(t)
	for range hosts {
		s.AddHost().Run("mkdir /var/lib/xebec && " + mount)
	}
	return s
}

func TestFullDisk(t *testing.T) {
	for _, c := range []struct{ name, mount, fill string }{{"blocks", mountExt4, fillBlocks}, {"inodes", mountTmpfs, fillInodes}} {
		t.Run(c.name, func(t *testing.T) {
			h := siteForDisks(t, 1, c.mount).Hosts[0]
			h.Run("xebec init" + noAddons)
			runWeb(h, h)
			h.Run("for i in 0 1 2; do xebec kubectl create namespace n$i && xebec kubectl -n n$i create configmap c || exit; done")
			h.Shows("xebec status --check -o json", `"problems": []`)

			askKubelet := "xebec kubectl get --raw /api/v1/nodes/" + h.Name + "/proxy/healthz"
			h.Run(c.fill)
			for i, stop := range []string{"xebec stop", killServices, "xebec stop"} {
				h.Run(stop)
				h.Run(c.fill)
				h.Run("xebec start")
				h.Shows(askKubelet, "ok")
				h.Run(c.fill)
				h.Run(fmt.Sprint("xebec kubectl delete namespace n", i))
			}
			h.Run("xebec kubectl delete pod web")
			h.Fails("xebec kubectl create configmap new", "no space")
			for _, role := range []string{"master", "node"} {
				h.Shows("xebec status | grep 'On "+role+".* the disk /var/lib/xebec is full'", `"/var/lib/xebec/filler"`)
				h.Shows("xebec why | grep -A3 'disk of "+role+".* is full'", `"/var/lib/xebec/filler"`)
			}
			h.Fails("xebec status --check -o json", `"healthy": false`)
			h.Run("xebec kubectl get --raw /metrics", `xebec_disk_full{mountpoint="/var/lib/xebec"} 1`)

			h.Run("xebec stop && rm -r /var/lib/xebec/node/reserve /var/lib/xebec/server/store/member/reserve")
			h.Run(c.fill)
			if out, err := h.Try("xebec start"); err != nil && !strings.Contains(out, "is full") && !strings.Contains(out, "no space left") {
				t.Errorf("a start without reserves does not name the cause: %v", err)
			}
			h.Run(freeDisk)
			h.Shows(askKubelet, "ok")
			h.Shows("xebec kubectl create configmap new", "created")
			h.Shows("xebec status --check -o json", `"healthy": true`)
			h.Run("! grep -E '^(panic|goroutine)' /var/lib/xebec/services/*/log")
		})
	}
}

func TestFullDisksOfThreeMasters(t *testing.T) {
	s := siteForDisks(t, 3, mountTmpfs)
	a, b, c := s.Hosts[0], s.Hosts[1], s.Hosts[2]
	join, _ := s.JoinLines(a.Run("xebec init --no-node" + noAddons))
	b.Run(join + " --no-node")
	c.Run(join + " --no-node")
	a.Shows("xebec status --check", "3 voters")

	a.Run(fillBlocks)
	b.Shows("xebec status", "is full")
	for _, h := range s.Hosts {
		h.Shows("xebec kubectl create configmap "+h.Name, "created")
	}
	b.Run(fillBlocks)
	c.Run("head -c 900000 /dev/urandom >/root/blob")
	c.Run("for i in $(seq 200); do xebec kubectl create configmap c$i --from-file /root/blob || break; done", "no space")
	c.Shows("xebec status", "alarm NOSPACE")
	c.Shows("xebec why || true", "alarm NOSPACE")
	a.Run("xebec kubectl delete configmap c1")
	b.Run(freeDisk)
	c.Shows("xebec kubectl create configmap again", "created")
	a.Run(freeDisk)
	a.Shows("xebec status --check", "3 healthy")

	b.PowerOff()
	c.PowerOff()
	a.Shows("xebec status -o json", "`xebec recover`")
	began := time.Now()
	if out := a.Run("xebec status"); strings.Contains(out, "metrics") {
		t.Errorf("the add-on is disabled:\n%s", out)
	}
	t.Log("status without a quorum took", time.Since(began))
}
