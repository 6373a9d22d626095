package nfs

import (
	"cmp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mountFlags are the options that mount(2) takes as flags, each with the option that undoes it.
var mountFlags = []struct {
	set, clear string
	flag       uintptr
}{
	{"ro", "rw", unix.MS_RDONLY},
	{"nosuid", "suid", unix.MS_NOSUID},
	{"nodev", "dev", unix.MS_NODEV},
	{"noexec", "exec", unix.MS_NOEXEC},
	{"sync", "async", unix.MS_SYNCHRONOUS},
	{"noatime", "atime", unix.MS_NOATIME},
	{"nodiratime", "diratime", unix.MS_NODIRATIME},
	{"relatime", "norelatime", unix.MS_RELATIME},
	{"strictatime", "nostrictatime", unix.MS_STRICTATIME},
}

// notForKernel names the options that only programs read, and those that negotiate sets itself.
var notForKernel = strings.Fields("defaults auto noauto nofail _netdev bg fg retry addr vers nfsvers v3 v4 v4.0 v4.1 v4.2")

// split returns one option per element. Users also write several in one, with commas.
func split(options []string) []string {
	return strings.FieldsFunc(strings.Join(options, ","), func(r rune) bool { return r == ',' })
}

// value returns the value of the last option with the name, or "".
func value(options []string, name string) string {
	for _, o := range slices.Backward(options) {
		if v, ok := strings.CutPrefix(o, name+"="); ok {
			return v
		}
	}
	return ""
}

// version returns the protocol version that the options ask for, or "".
func version(options []string) string {
	v := cmp.Or(value(options, "vers"), value(options, "nfsvers"))
	for _, o := range options {
		if o == "v3" || strings.HasPrefix(o, "v4") {
			v = o[1:]
		}
	}
	if minor := value(options, "minorversion"); minor != "" && (v == "4" || v == "") {
		return "4." + minor
	}
	return v
}

// kernelOptions separates the flags of mount(2) from the options of the file system.
func kernelOptions(options []string) (flags uintptr, data []string) {
	for _, o := range options {
		name, _, _ := strings.Cut(o, "=")
		keep := !slices.Contains(notForKernel, name) && !strings.HasPrefix(name, "x-")
		for _, f := range mountFlags {
			switch o {
			case f.set:
				flags, keep = flags|f.flag, false
			case f.clear:
				flags, keep = flags&^f.flag, false
			}
		}
		if keep {
			data = append(data, o)
		}
	}
	return flags, data
}
