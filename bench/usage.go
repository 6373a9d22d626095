package bench

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// tick is USER_HZ, the unit in which Linux reports CPU time.
const tick = time.Second / 100

// meters are read before and after a load.
type meters struct {
	at                     time.Time
	servers, self, machine time.Duration // processor time
	written                int64
}

// read reads them; cluster may be nil.
func read(cluster *Cluster) (m meters, err error) {
	if cluster != nil {
		if m.servers, err = cluster.cpu(); err != nil {
			return m, err
		}
		if m.written, err = diskWritten(cluster.folder); err != nil {
			return m, err
		}
	}
	var self syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &self); err != nil {
		return m, err
	}
	m.self = time.Duration(self.Utime.Nano() + self.Stime.Nano())
	m.machine, err = machineBusy()
	m.at = time.Now()
	return m, err
}

// The course of a load has at most so many moments; they begin this close together.
const (
	maxMoments    = 120
	firstInterval = 50 * time.Millisecond
)

// follow notes the course of a load until the returned function is called. cluster may be nil.
func follow(cluster *Cluster) (end func() []Moment) {
	if cluster == nil {
		return func() []Moment { return nil }
	}
	done := make(chan struct{})
	result := make(chan []Moment)
	go func() {
		var course []Moment
		interval, begin := firstInterval, time.Now()
		for {
			resident, err := cluster.memory(residentBytes)
			disk, diskErr := cluster.disk()
			if err == nil && diskErr == nil { // a member may be down just now
				course = append(course, Moment{After: time.Since(begin), Resident: resident, Disk: disk})
			}
			if len(course) == maxMoments { // keep every other one
				for i := range maxMoments / 2 {
					course[i] = course[2*i]
				}
				course, interval = course[:maxMoments/2], 2*interval
			}
			select {
			case <-time.After(interval):
			case <-done:
				result <- course
				return
			}
		}
	}()
	return func() []Moment {
		close(done)
		return <-result
	}
}

// processCPU is the processor time of a running process.
func processCPU(pid int) (time.Duration, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	return parseStat(stat)
}

// diskWritten returns the bytes that all processes have written to the disk of this directory, or 0
// if its file system has no block device.
//
// The kernel's per-process counter is unusable here: it charges a whole page cache folio, up to 256
// KiB, for a change of 100 bytes.
func diskWritten(folder string) (int64, error) {
	var stat unix.Stat_t
	if err := unix.Stat(folder, &stat); err != nil {
		return 0, err
	}
	disks, err := os.ReadFile("/proc/diskstats")
	if err != nil {
		return 0, err
	}
	return parseDisk(disks, unix.Major(stat.Dev), unix.Minor(stat.Dev))
}

// residentBytes is the memory that a running process occupies, mapped files included.
func residentBytes(pid int) (int64, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	kilobytes, err := parseField(status, "VmRSS")
	return kilobytes * 1024, err
}

// programBytes is the part of residentBytes that is pages of the program file. How many of those the
// kernel maps depends less on the process than on how the file came into the page cache.
func programBytes(pid int) (int64, error) {
	program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return 0, err
	}
	mappings, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid))
	if err != nil {
		return 0, err
	}
	return parseProgram(mappings, program), nil
}

// machineBusy returns the busy time of all cores, including time stolen by a hypervisor.
func machineBusy() (time.Duration, error) {
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, err
	}
	return parseBusy(stat)
}

// diskBytes is the space that the files of a directory occupy.
func diskBytes(folder string) (int64, error) {
	var sum int64
	err := filepath.WalkDir(folder, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil {
			var info fs.FileInfo
			if info, err = entry.Info(); err == nil {
				sum += info.Sys().(*syscall.Stat_t).Blocks * 512
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // stores remove files while we look
		}
		return err
	})
	return sum, err
}

// machine describes this one in a few words.
func machine() string {
	model := runtime.GOARCH
	if text, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(text)) {
			if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
				model = strings.TrimSpace(value)
				break
			}
		}
	}
	kernel, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	return fmt.Sprintf("%s, %d cores, Linux %s", model, runtime.NumCPU(), bytes.TrimSpace(kernel))
}

// parseStat reads the CPU time from fields 14 and 15 of /proc/PID/stat. Field 2, the name, may
// contain any character.
func parseStat(text []byte) (time.Duration, error) {
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
	if len(fields) < 13 {
		return 0, fmt.Errorf("read processor time: %d fields in %q", len(fields), text)
	}
	return sum(fields[11:13])
}

// parseBusy reads the first line of /proc/stat: user, nice, system, idle, iowait, irq, softirq and
// steal. Guest time is included in user.
func parseBusy(text []byte) (time.Duration, error) {
	line, _, _ := bytes.Cut(text, []byte("\n"))
	fields := bytes.Fields(line)
	if len(fields) < 9 || string(fields[0]) != "cpu" {
		return 0, fmt.Errorf("read the machine's processor time: unknown form %q", line)
	}
	worked, err := sum(fields[1:4])
	if err != nil {
		return 0, err
	}
	interrupted, err := sum(fields[6:9])
	return worked + interrupted, err
}

func sum(ticks [][]byte) (time.Duration, error) {
	var total time.Duration
	for _, field := range ticks {
		n, err := strconv.ParseInt(string(field), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("read processor time: %w", err)
		}
		total += time.Duration(n) * tick
	}
	return total, nil
}

// parseDisk reads the bytes written from /proc/diskstats: field 10, in sectors of 512 bytes.
func parseDisk(text []byte, major, minor uint32) (int64, error) {
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) > 9 && fields[0] == fmt.Sprint(major) && fields[1] == fmt.Sprint(minor) {
			sectors, err := strconv.ParseInt(fields[9], 10, 64)
			return sectors * 512, err
		}
	}
	return 0, nil
}

// parseProgram adds up the program's resident bytes in /proc/PID/smaps, except for the pages that the
// process has written to.
func parseProgram(text []byte, program string) (total int64) {
	ofProgram := false
	for line := range strings.Lines(string(text)) {
		if first, _, _ := strings.Cut(line, " "); !strings.HasSuffix(first, ":") { // a mapping begins
			ofProgram = strings.HasSuffix(line, " "+program+"\n")
		} else if ofProgram {
			resident, _ := parseField([]byte(line), "Rss") // 0 for another line
			written, _ := parseField([]byte(line), "Anonymous")
			total += (resident - written) * 1024
		}
	}
	return total
}

// parseField returns the number in a line "name: number ...".
func parseField(text []byte, name string) (int64, error) {
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			if fields := strings.Fields(value); len(fields) > 0 {
				return strconv.ParseInt(fields[0], 10, 64)
			}
		}
	}
	return 0, fmt.Errorf("no %s in %q", name, text)
}
