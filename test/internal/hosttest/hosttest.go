// Package hosttest makes machines of namespaces into hosts for `xebec init` and `xebec join`. Most
// tests start with [NewSite].
package hosttest

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/xebec-io/xebec/internal/linux/machine"
)

// boot gives a machine its own directories, with the program installed as `make install` would. A
// fourth argument leaves the program out.
const boot = `set -e; xebec=$1 name=$2; cd "$3"
mount --make-rprivate /
mkdir -p etc work bin
if [ -z "$4" ]; then
	mkdir -p bin/runtime; touch bin/xebec
	mount --bind "$xebec" bin/xebec; mount --bind "${xebec%/*}/../dist/runtime" bin/runtime
fi
exec 3<"$xebec" # The mounts may hide its path.
mount -t overlay overlay -o lowerdir=/etc,upperdir=etc,workdir=work /etc
mount --rbind bin /usr/local/bin
for d in opt root var/lib var/log; do mkdir -p $d; mount --bind $d /$d; done
cd /; [ -n "$4" ] && xebec=/proc/self/fd/3 || xebec=/usr/local/bin/xebec
exec $xebec machine "$name" -- /bin/sh -c 'touch /run/booted; exec sleep infinity'`

// Init returns the value of machine.Config.Init for a host whose files are in dir.
func Init(xebec, name, dir string) []string {
	return []string{"/bin/sh", "-c", boot, "boot", xebec, name, dir}
}

// Booted returns an error until the host can run commands.
func Booted(m machine.Machine) error {
	_, err := os.Stat(fmt.Sprintf("/proc/%d/root/run/booted", m.PID))
	return err
}

// Command runs a shell script on the host, as root in a fresh login.
func Command(m machine.Machine, limit time.Duration, script string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(m.PID), "--net", "--mount", "--pid", "--uts", "--ipc",
		"timeout", "-s", "KILL", fmt.Sprint(limit.Seconds()), "sh", "-c", script)
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}
	return cmd
}
