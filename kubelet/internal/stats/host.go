package stats

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Host is the memory and the process table of the node.
type Host struct {
	// In bytes. AvailableMemory is the kernel's estimate of what new programs can get without
	// swapping.
	Memory, AvailableMemory, FreeMemory, AnonymousMemory int64
	Swap                                                 int64 // bytes of swap space
	// PIDs is how many threads can exist at once, and UsedPIDs how many do.
	PIDs, UsedPIDs int64
}

// ReadHost measures the node.
func ReadHost() (Host, error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return Host{}, fmt.Errorf("read the node's memory: %w", err)
	}
	h := Host{PIDs: min(readNumber("/proc/sys/kernel/pid_max"), readNumber("/proc/sys/kernel/threads-max"))}
	wanted := map[string]*int64{"MemTotal": &h.Memory, "MemAvailable": &h.AvailableMemory, "MemFree": &h.FreeMemory, "AnonPages": &h.AnonymousMemory, "SwapTotal": &h.Swap}
	for line := range strings.Lines(string(text)) {
		if name, value, _ := strings.Cut(line, ":"); wanted[name] != nil {
			*wanted[name] = number(strings.TrimSuffix(value, "kB\n")) << 10
		}
	}
	// The fourth field is RUNNABLE/TOTAL. The count of sysinfo(2) has only 16 bits.
	if text, err = os.ReadFile("/proc/loadavg"); err != nil {
		return Host{}, fmt.Errorf("count the node's threads: %w", err)
	}
	_, rest, _ := strings.Cut(string(text), "/")
	total, _, _ := strings.Cut(rest, " ")
	h.UsedPIDs = number(total)
	return h, nil
}

// HugePages returns the size of the node's pool for each huge page size, both in bytes.
func HugePages() map[int64]int64 {
	pools := map[int64]int64{}
	dirs, _ := filepath.Glob("/sys/kernel/mm/hugepages/hugepages-*kB")
	for _, dir := range dirs {
		size := number(strings.TrimSuffix(strings.TrimPrefix(filepath.Base(dir), "hugepages-"), "kB")) << 10
		pools[size] = size * readNumber(filepath.Join(dir, "nr_hugepages"))
	}
	return pools
}

// FileSystem is the state of a file system. One without a fixed number of inodes has Inodes 0.
type FileSystem struct {
	Device                    uint64
	Capacity, Available, Used int64 // bytes
	Inodes, FreeInodes        int64
}

// ReadFileSystem measures the file system that holds dir.
func ReadFileSystem(dir string) (FileSystem, error) {
	var (
		fs   unix.Statfs_t
		file unix.Stat_t
	)
	err := unix.Statfs(dir, &fs)
	if err == nil {
		err = unix.Stat(dir, &file)
	}
	if err != nil {
		return FileSystem{}, fmt.Errorf("measure the file system of %s: %w", dir, err)
	}
	return FileSystem{
		Device:   file.Dev,
		Capacity: int64(fs.Blocks) * fs.Bsize, Available: int64(fs.Bavail) * fs.Bsize, Used: int64(fs.Blocks-fs.Bfree) * fs.Bsize,
		Inodes: int64(fs.Files), FreeInodes: int64(fs.Ffree),
	}, nil
}

// hostCPU returns the CPU time that the node has used since it booted, and when it booted.
func hostCPU() (used time.Duration, boot time.Time, err error) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, boot, fmt.Errorf("read the node's CPU usage: %w", err)
	}
	const tick = 10 * time.Millisecond // USER_HZ is 100 on every architecture.
	for line := range strings.Lines(string(text)) {
		switch f := strings.Fields(line); {
		case len(f) > 7 && f[0] == "cpu":
			for _, column := range []int{1, 2, 3, 6, 7} { // user, nice, system, irq, softirq
				used += time.Duration(number(f[column])) * tick
			}
		case len(f) == 2 && f[0] == "btime":
			boot = time.Unix(number(f[1]), 0)
		}
	}
	return used, boot, nil
}

func readNumber(path string) int64 {
	text, _ := os.ReadFile(path)
	return number(string(text))
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n
}
