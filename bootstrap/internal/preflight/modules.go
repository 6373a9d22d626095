package preflight

import (
	"compress/gzip"
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/dualstack"
)

// module is a kernel feature that may be built in or loadable.
type module struct {
	name   string
	option string // in the kernel's configuration
}

// nodeModules are needed by pod networks and the Service proxy.
var nodeModules = []module{
	{"bridge", "BRIDGE"},
	{"br_netfilter", "BRIDGE_NETFILTER"},
	{"veth", "VETH"},
	{"nf_conntrack", "NF_CONNTRACK"},
	{"nf_tables", "NF_TABLES"},
	{"nft_ct", "NFT_CT"},
	{"nft_fib_ipv4", "NFT_FIB_IPV4"},
	{"nft_masq", "NFT_MASQ"},
	{"nft_nat", "NFT_NAT"},
	{"nft_numgen", "NFT_NUMGEN"},
	{"nft_reject", "NFT_REJECT"},
}

// overlayModule is needed by the built-in container runtime.
var overlayModule = module{"overlay", "OVERLAY_FS"}

func checkModules(_ context.Context, in *inspection) {
	if !in.Node {
		return
	}
	need := slices.Clone(nodeModules)
	if in.PodRanges.Of(dualstack.IPv6).IsValid() {
		need = append(need, module{"nft_fib_ipv6", "NFT_FIB_IPV6"})
	}
	if !in.ExternalRuntime {
		need = append(need, overlayModule)
	}
	release := in.kernelRelease()
	config := in.kernelConfig(release)
	builtIn := in.moduleIndex(release, "modules.builtin")
	loadable := in.moduleIndex(release, "modules.dep")

	var absent []string
	for _, m := range need {
		switch {
		case in.exists("sys/module/" + m.name), builtIn[m.name], strings.Contains(config, "\nCONFIG_"+m.option+"=y"):
		case !loadable[m.name]:
			absent = append(absent, m.name)
		case in.read("proc/sys/kernel/modules_disabled") == "1":
			in.fail("the kernel module %s is not loaded, and kernel.modules_disabled forbids loading it: "+
				"list it in /etc/modules-load.d and reboot", m.name)
		case !in.hasModprobe():
			in.fail("the kernel module %s is not loaded, and modprobe is missing: install the kmod package", m.name)
		default:
			if file := in.disabledBy(m.name); file != "" {
				in.fail("the kernel module %s is disabled by %s: remove its \"install\" line there", m.name, file)
			}
		}
	}
	list := strings.Join(absent, ", ")
	switch {
	case len(absent) == 0:
	case config == "" && len(builtIn) == 0: // as in a container: they may well be built in
		in.warn("cannot tell whether the kernel has the modules %s, because /lib/modules/%s is missing: "+
			"load them if pods have no network", list, release)
	default:
		in.fail("the running kernel %s lacks the modules %s: install its modules package (linux-modules-extra, "+
			"kernel-modules-extra), or reboot if the kernel was upgraded", release, list)
	}
}

// moduleIndex returns the names in a file of depmod, whose lines start like "kernel/fs/foo.ko.xz".
func (s system) moduleIndex(release, file string) map[string]bool {
	names := map[string]bool{}
	for line := range strings.Lines(s.read(filepath.Join("lib/modules", release, file))) {
		path, _, _ := strings.Cut(line, ".ko")
		names[strings.ReplaceAll(filepath.Base(path), "-", "_")] = true
	}
	return names
}

// kernelConfig returns the build configuration of the running kernel, or "" if it is not published.
func (s system) kernelConfig(release string) string {
	f, err := os.Open(s.path("proc/config.gz"))
	if err != nil {
		return s.read("boot/config-" + release)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return ""
	}
	text, err := io.ReadAll(z)
	if err != nil {
		return ""
	}
	return string(text)
}

// disabledBy returns the file with "install NAME /bin/false", as hardening guides write it, or "".
func (s system) disabledBy(name string) string {
	files, _ := os.ReadDir(s.path("etc/modprobe.d"))
	for _, f := range files {
		file := "/etc/modprobe.d/" + f.Name()
		if filepath.Ext(file) != ".conf" {
			continue
		}
		for line := range strings.Lines(s.read(file)) {
			words := strings.Fields(line)
			if len(words) == 3 && words[0] == "install" && strings.ReplaceAll(words[1], "-", "_") == name &&
				slices.Contains([]string{"false", "true"}, filepath.Base(words[2])) {
				return file
			}
		}
	}
	return ""
}

// hasModprobe looks where the kernel expects the program, and in the usual place.
func (s system) hasModprobe() bool {
	configured := s.read("proc/sys/kernel/modprobe")
	return s.exists("sbin/modprobe") || configured != "" && s.exists(configured)
}
