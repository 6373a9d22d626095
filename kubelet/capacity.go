package kubelet

import (
	"bytes"
	"fmt"
	"os"
	goruntime "runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// The node reports MemoryPressure or DiskPressure when fewer bytes than these are available.
const (
	minMemory = 100 << 20
	minDisk   = 1 << 30
)

// machine holds the host's capacity, available resources and system information.
type machine struct {
	memory, availableMemory int64
	disk, availableDisk     int64
	info                    corev1.NodeSystemInfo
}

// lookAtMachine reads the host's resources. The disk figures are for the file system of dir.
func lookAtMachine(dir string) (*machine, error) {
	m := &machine{}
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return nil, fmt.Errorf("look at the machine: %w", err)
	}
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		kib, err := strconv.ParseInt(fields[1], 10, 64)
		if err != nil {
			continue
		}
		switch fields[0] {
		case "MemTotal:":
			m.memory = kib << 10
		case "MemAvailable:":
			m.availableMemory = kib << 10
		}
	}

	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("look at the machine: %w", err)
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return nil, fmt.Errorf("look at the disk of %s: %w", dir, err)
	}
	m.disk, m.availableDisk = int64(disk.Blocks)*disk.Bsize, int64(disk.Bavail)*disk.Bsize

	var uts unix.Utsname
	if err := unix.Uname(&uts); err != nil {
		return nil, fmt.Errorf("look at the machine: %w", err)
	}
	m.info = corev1.NodeSystemInfo{
		MachineID:       firstLine("/etc/machine-id"),
		SystemUUID:      firstLine("/sys/class/dmi/id/product_uuid"),
		BootID:          firstLine("/proc/sys/kernel/random/boot_id"),
		KernelVersion:   unix.ByteSliceToString(uts.Release[:]),
		OSImage:         osName(),
		OperatingSystem: "linux",
		Architecture:    goruntime.GOARCH,
	}
	return m, nil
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

func (m *machine) capacity(pods int) corev1.ResourceList {
	return corev1.ResourceList{
		corev1.ResourceCPU:              *resource.NewQuantity(int64(goruntime.NumCPU()), resource.DecimalSI),
		corev1.ResourceMemory:           *resource.NewQuantity(m.memory, resource.BinarySI),
		corev1.ResourceEphemeralStorage: *resource.NewQuantity(m.disk, resource.BinarySI),
		corev1.ResourcePods:             *resource.NewQuantity(int64(pods), resource.DecimalSI),
	}
}

// allocatable returns capacity minus reserved resources, clamped at zero.
func allocatable(capacity, reserved corev1.ResourceList) corev1.ResourceList {
	left := capacity.DeepCopy()
	for name, quantity := range reserved {
		if have, ok := left[name]; ok {
			have.Sub(quantity)
			if have.Sign() < 0 {
				have.Set(0)
			}
			left[name] = have
		}
	}
	return left
}
