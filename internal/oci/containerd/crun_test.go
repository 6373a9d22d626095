package containerd

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestCrunIsTheDefaultOnlyWhereItWorks(t *testing.T) {
	const (
		minimal  = "+SELINUX +APPARMOR +CAP +SECCOMP"
		full     = minimal + " +EBPF +SYSTEMD"
		profiles = "kernel/security/apparmor/profiles"
	)
	for _, c := range []struct{ features, file, content, want string }{
		{full, profiles, "man (enforce)\n", "<nil>"},
		{full, profiles, "man (enforce)\ncrun (unconfined)\n", "AppArmor"},
		{minimal, profiles, "", "without EBPF"},
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, fstest.MapFS{c.file: {Data: []byte(c.content)}}); err != nil {
			t.Fatal(err)
		}
		if err := checkCrun("crun version 1.21\n"+c.features+"\n", dir); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestDropInsDecideBeforeCrun(t *testing.T) {
	r := &Runtime{Config{DropInDir: t.TempDir()}}
	for setting, open := range map[string]bool{
		"default_runtime_name = 'runsc'":                       false,
		"runtimes.runc.base_runtime_spec = '/spec'":            false,
		"runtimes.mine.runtime_type = 'io.containerd.runc.v2'": true,
	} {
		if err := os.WriteFile(r.DropInDir+"/a.toml", []byte("[plugins.'io.containerd.cri.v1.runtime'.containerd]\n"+setting), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := r.checkDefaultIsOpen(); (err == nil) != open {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
