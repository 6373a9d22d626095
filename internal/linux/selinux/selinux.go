// Package selinux asks the kernel whether its SELinux policy lets this process confine containers, and
// installs the policy module that allows a service to.
package selinux

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

const (
	root = "/sys/fs/selinux"
	// container is the domain of containers in Fedora's policy and in the reference policy.
	container = "system_u:system_r:container_t:s0"
	// unconfined is the domain of containers that must reach the host's files.
	unconfined = "system_u:system_r:spc_t:s0"
)

// Enabled reports whether the kernel uses SELinux, enforcing or permissive.
func Enabled() bool {
	_, err := os.Stat(root + "/enforce")
	return err == nil
}

// CheckContainers returns nil if the programs that this process starts may run containers in the
// policy's domain for them. Otherwise every container would fail to start with that label.
func CheckContainers() error {
	label, err := os.ReadFile("/proc/self/attr/current")
	if err != nil {
		return err
	}
	own := strings.TrimRight(string(label), "\x00\n")
	var needs []access
	for _, domain := range []string{container, unconfined} {
		needs = append(needs,
			access{own, domain, "process", "transition"},
			access{own, domain, "process2", "nnp_transition"}, // with allowPrivilegeEscalation: false
			access{domain, own, "fd", "use"},
			access{domain, own, "fifo_file", "write"}) // standard output
	}
	for _, a := range needs {
		switch allowed, err := a.allowed(); {
		case errors.Is(err, syscall.EINVAL):
			return errors.New("the policy has no domain container_t: install container-selinux or its equivalent")
		case err != nil:
			return fmt.Errorf("query the policy: %w", err)
		case !allowed:
			return fmt.Errorf("the policy denies %s:%s from %s to %s: load Xebec's policy module, xebec.cil", a.class, a.permission, a.source, a.target)
		}
	}
	return nil
}

type access struct{ source, target, class, permission string }

// allowed does what security_compute_av(3) does. The kernel rejects an unknown label with EINVAL.
func (a access) allowed() (bool, error) {
	class, err := readNumber("class", a.class, "index")
	if err != nil {
		return false, err
	}
	bit, err := readNumber("class", a.class, "perms", a.permission)
	if err != nil {
		return false, err
	}
	f, err := os.OpenFile(root+"/access", os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if _, err := fmt.Fprintf(f, "%s %s %d", a.source, a.target, class); err != nil {
		return false, err
	}
	var granted uint32
	if _, err := fmt.Fscanf(f, "%x", &granted); err != nil {
		return false, err
	}
	return granted&(1<<(bit-1)) != 0, nil
}

func readNumber(path ...string) (int, error) {
	text, err := os.ReadFile(filepath.Join(root, filepath.Join(path...)))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}
