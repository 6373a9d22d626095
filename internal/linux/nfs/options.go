package nfs

import (
	"cmp"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/linux/mount"
)

// notForKernel names the options that only mount.nfs reads, and those that negotiate sets itself.
var notForKernel = strings.Fields("bg fg retry addr vers nfsvers v3 v4 v4.0 v4.1 v4.2")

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
	flags, data = mount.ParseOptions(options)
	return flags, slices.DeleteFunc(data, func(o string) bool {
		name, _, _ := strings.Cut(o, "=")
		return slices.Contains(notForKernel, name)
	})
}
