package volumes

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	"k8s.io/client-go/rest"
)

const (
	serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// accountVariable holds the path of the service account's files after the move.
	accountVariable = "XEBEC_SERVICE_ACCOUNT_DIR"
	hostPath        = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// EnterHost moves a privileged pod with hostPID into the mount namespace of its container runtime, and
// returns the pod's API configuration and namespace. It executes the program again, and returns only
// in that second run.
//
// Mounts must be made where the kubelet and the runtime see them, at the paths that they use, and with
// the host's mkfs and mount.nfs. The alternative, a bidirectional hostPath volume, fails on nodes
// whose kubelet directory is not the standard one.
func EnterHost() (api *rest.Config, namespace string, err error) {
	dir := os.Getenv(accountVariable)
	if dir == "" {
		return nil, "", fmt.Errorf("enter the host's mount namespace: %w; this command runs in a privileged pod with hostPID", execOnHost())
	}
	if fd, err := strconv.Atoi(strings.TrimPrefix(dir, "/proc/self/fd/")); err == nil {
		unix.CloseOnExec(fd)
	}
	_ = os.WriteFile("/proc/self/comm", []byte("xebec"), 0) // Otherwise ps shows the number of a descriptor.
	name, err := os.ReadFile(dir + "/namespace")
	if err != nil {
		return nil, "", err
	}
	return &rest.Config{
		Host:            "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		BearerTokenFile: dir + "/token", TLSClientConfig: rest.TLSClientConfig{CAFile: dir + "/ca.crt"},
	}, string(name), nil
}

// execOnHost returns only if it fails. The container's files stay reachable through descriptors.
func execOnHost() error {
	account, err := unix.Open(serviceAccountDir, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", serviceAccountDir, err)
	}
	program, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer program.Close()
	// The parent is the runtime's shim. Process 1 may be in another namespace.
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/mnt", os.Getppid()))
	if err != nil {
		return err
	}
	defer namespace.Close()

	// Only a thread with its own root directory can change its mount namespace. The exec makes that
	// thread the whole process.
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNS); err != nil {
		return err
	}
	for name, value := range map[string]string{accountVariable: fmt.Sprint("/proc/self/fd/", account), "PATH": hostPath} {
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	return unix.Exec(fmt.Sprint("/proc/self/fd/", program.Fd()), os.Args, os.Environ())
}
