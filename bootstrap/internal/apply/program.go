package apply

import (
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/xebec-io/xebec/bootstrap/internal/apply/agent"
	"github.com/xebec-io/xebec/bootstrap/internal/remote"
	"github.com/xebec-io/xebec/internal/oci/bundle"
	"github.com/xebec-io/xebec/internal/release"
)

// maxUploads is low because the uploads share the workstation's link.
const maxUploads = 5

// architectures maps the output of `uname -m` to Go's names.
var architectures = map[string]string{"x86_64": "amd64", "aarch64": "arm64"}

// programs are the builds of xebec that hosts get, by architecture.
type programs struct {
	builds  map[string]func() (*build, error)
	uploads chan struct{}
}

type build struct {
	path, id string
	// runtime is the directory of the container runtime, unless the program embeds it.
	runtime    string
	runtimeErr error
	// hash returns the program, followed by the runtime's.
	hash func() ([]remote.File, error)
}

func newPrograms(paths map[string]string) *programs {
	p := &programs{builds: map[string]func() (*build, error){}, uploads: make(chan struct{}, maxUploads)}
	for _, arch := range architectures {
		p.builds[arch] = sync.OnceValues(func() (*build, error) { return openBuild(paths[arch], arch) })
	}
	return p
}

// openBuild uses the running program if there is no path.
func openBuild(file, arch string) (b *build, err error) {
	if file == "" && release.Client {
		return nil, fmt.Errorf("this program is only a client: add `programs: {%s: PATH}` to the file, with the same release for Linux", arch)
	} else if file == "" && arch != runtime.GOARCH {
		return nil, fmt.Errorf("it is %s and this program is %s: add `programs: {%[1]s: PATH}` to the file, with the same release for %[1]s", arch, runtime.GOARCH)
	} else if file == "" {
		if file, err = os.Executable(); err != nil {
			return nil, err
		}
	}
	info, err := buildinfo.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("the program for %s: %w", arch, err)
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	if settings["GOOS"] != "linux" || settings["GOARCH"] != arch || path.Base(info.Path) != "xebec" {
		return nil, fmt.Errorf("%s is %s for %s/%s, and not xebec for linux/%s", file, path.Base(info.Path), settings["GOOS"], settings["GOARCH"], arch)
	}
	b = &build{path: file}
	if b.id, err = release.BuildID(file); err != nil {
		return nil, err
	}
	if !slices.Contains(strings.Split(settings["-tags"], ","), "bundle") {
		b.runtime, b.runtimeErr = bundle.Near(file)
	}
	b.hash = sync.OnceValues(func() ([]remote.File, error) {
		paths := []string{b.path}
		for _, name := range bundle.Programs {
			if b.runtime != "" {
				paths = append(paths, filepath.Join(b.runtime, name))
			}
		}
		files := make([]remote.File, len(paths))
		var err error
		for i := 0; i < len(paths) && err == nil; i++ {
			files[i], err = remote.HashFile(paths[i])
		}
		return files, err
	})
	return b, nil
}

func (p *programs) of(machine string) (*build, error) {
	if open := p.builds[architectures[machine]]; open != nil {
		return open()
	}
	return nil, fmt.Errorf("there is no build for %s", machine)
}

// isCurrent reports whether a host runs the build that it would get. If there is no build for its
// architecture, the version decides.
func (p *programs) isCurrent(machine string, h agent.Host) bool {
	if b, err := p.of(machine); err == nil {
		return h.BuildID == b.id
	}
	return h.Version == release.Version
}

func checkVersion(h agent.Host) error {
	if h.Version != release.Version {
		return fmt.Errorf("the file's program for this host is %s, and this one is %s: use one release", h.Version, release.Version)
	}
	return nil
}

// check returns an error if a host cannot be given a program.
func (p *programs) check(hosts []*target) error {
	var errs []error
	for _, t := range hosts {
		b, err := p.of(t.facts.machine)
		if err == nil && t.Role.IsNode() {
			err = b.runtimeErr
		}
		if err != nil {
			errs = append(errs, t.errorf("%w", err))
		}
	}
	return errors.Join(errs...)
}

// chooseDirectory prints where the program belongs: where the same build is installed already, or
// else in the first directory that is writable and not mounted noexec. /opt/bin is for systems whose
// /usr is read-only.
const chooseDirectory = `for dir in /usr/bin /usr/local/bin /opt/bin; do
	if [ -x $dir/xebec ] && sha256sum <$dir/xebec | grep -q "^$1 "; then echo $dir installed; exit; fi
done
for dir in /usr/local/bin /opt/bin; do
	mkdir -p $dir 2>/dev/null && probe=$(mktemp $dir/.xebec-upload-XXXXXX 2>/dev/null) || continue
	chmod 700 "$probe"; "$probe" 2>/dev/null; status=$?; rm -f "$probe"
	if [ $status = 0 ]; then echo $dir; exit; fi
done
echo "neither /usr/local/bin nor /opt/bin is writable and allows programs to run" >&2; exit 1`

// install uploads the program to a host that is not part of the cluster yet.
func (p *programs) install(ctx context.Context, t *target, out *printer) error {
	b, err := p.of(t.facts.machine)
	if err != nil {
		return err
	}
	files, err := b.hash()
	if err != nil {
		return err
	}
	select {
	case p.uploads <- struct{}{}:
		defer func() { <-p.uploads }()
	case <-ctx.Done():
		return ctx.Err()
	}
	start := time.Now()
	answer, err := t.conn.Output(ctx, "sh", "-c", chooseDirectory, "sh", files[0].SHA256)
	if err != nil {
		return err
	}
	dir, installed := strings.CutSuffix(strings.TrimSpace(string(answer)), " installed")
	t.program = path.Join(dir, "xebec")
	sent := false
	for i, f := range files {
		to := path.Join(dir, "runtime", filepath.Base(f.Path))
		if i == 0 {
			to = t.program
		}
		if i == 0 && installed || i > 0 && !t.Role.IsNode() {
			continue
		}
		uploaded, err := t.conn.Upload(ctx, f, to, 0o755)
		if err != nil {
			return err
		}
		sent = sent || uploaded
	}
	if sent {
		out.progress(t.String(), fmt.Sprintf("%-32s%5.1f s", "upload the program", time.Since(start).Seconds()))
	}
	return nil
}
