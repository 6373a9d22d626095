package nodestatus

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
)

// Allocatable returns what pods can request: the capacity minus each reservation, but at least
// zero. Memory in huge page pools is not available as ordinary memory.
func Allocatable(capacity corev1.ResourceList, reservations ...corev1.ResourceList) corev1.ResourceList {
	left := capacity.DeepCopy()
	for name, pool := range capacity {
		if strings.HasPrefix(string(name), corev1.ResourceHugePagesPrefix) {
			reservations = append(reservations, corev1.ResourceList{corev1.ResourceMemory: pool})
		}
	}
	for _, reserved := range reservations {
		for name, quantity := range reserved {
			if have, ok := left[name]; ok {
				have.Sub(quantity)
				if have.Sign() < 0 {
					have.Set(0)
				}
				left[name] = have
			}
		}
	}
	return left
}

// SystemInfo identifies the host, its kernel and its operating system.
func SystemInfo() (corev1.NodeSystemInfo, error) {
	var uts unix.Utsname
	if err := unix.Uname(&uts); err != nil {
		return corev1.NodeSystemInfo{}, fmt.Errorf("read the kernel version: %w", err)
	}
	return corev1.NodeSystemInfo{
		MachineID:       firstLine("/etc/machine-id"),
		SystemUUID:      firstLine("/sys/class/dmi/id/product_uuid"),
		BootID:          firstLine("/proc/sys/kernel/random/boot_id"),
		KernelVersion:   unix.ByteSliceToString(uts.Release[:]),
		OSImage:         osName(),
		OperatingSystem: "linux",
		Architecture:    runtime.GOARCH,
	}, nil
}

// firstLine returns the first line of a file, or "" if the file cannot be read.
func firstLine(path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	line, _, _ := bytes.Cut(text, []byte("\n"))
	return string(bytes.TrimSpace(line))
}

func osName() string {
	text, err := os.ReadFile("/etc/os-release")
	if err != nil {
		return "Linux"
	}
	for line := range strings.Lines(string(text)) {
		if name, ok := strings.CutPrefix(line, "PRETTY_NAME="); ok {
			return strings.Trim(strings.TrimSpace(name), `"`)
		}
	}
	return "Linux"
}
