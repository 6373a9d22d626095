package release

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/util/version"
)

// The cluster formats that this binary can run. A format covers everything that one master writes
// and another must understand: the store's files, raft entries and the peer protocol. Code that
// writes a new format must first check that it is active; see docs/reference/format/upgrade.md.
const (
	MinFormat = 1
	MaxFormat = 1
)

// Build describes a xebec binary.
type Build struct {
	Version   string `json:"version"`
	ID        string `json:"id"` // see ShortID
	Arch      string `json:"arch,omitempty"`
	MinFormat int    `json:"minFormat,omitempty"`
	MaxFormat int    `json:"maxFormat,omitempty"`
}

// Running describes the binary of this process, even if its file has been replaced since.
var Running = sync.OnceValue(func() Build {
	id, _ := ShortID("/proc/self/exe") // empty without /proc
	return Build{Version: Version, ID: id, Arch: runtime.GOARCH, MinFormat: MinFormat, MaxFormat: MaxFormat}
})

// ShortID returns the first 12 characters of a program's BuildID. It tells apart binaries that have
// the same version.
func ShortID(program string) (string, error) {
	id, err := BuildID(program)
	if err != nil {
		return "", err
	}
	return id[:12], nil
}

// String returns one word, such as v0.1.0+3f2a9c1d04be.
func (b Build) String() string {
	switch {
	case b.ID == "":
		return "unknown"
	case b.Version == "":
		return b.ID
	}
	return b.Version + "+" + b.ID
}

// Supports reports whether the binary can run in a cluster with the given active format.
func (b Build) Supports(format int) bool { return b.MinFormat <= format && format <= b.MaxFormat }

// KubeletVersion returns the version in a Node's status, such as v1.37.2+xebec.v0.1.0.3f2a9c1d04be.
func (b Build) KubeletVersion() string {
	own, _, _ := strings.Cut(b.Version, "+") // A semantic version has only one plus sign.
	return Kubernetes + "+xebec." + own + "." + b.ID
}

var kubeletVersion = regexp.MustCompile(`\+xebec\.(.+)\.(\w{12})$`)

// OfKubelet returns the version and ID in a KubeletVersion, or zero for any other text.
func OfKubelet(text string) Build {
	if match := kubeletVersion.FindStringSubmatch(text); match != nil {
		return Build{Version: match[1], ID: match[2]}
	}
	return Build{}
}

// CheckSkew returns an error unless a host of the version older may run beside a master of the
// version newer: the same minor version, or the one before. An empty version is accepted.
func CheckSkew(older, newer string) error {
	if older == "" || newer == "" || older == newer {
		return nil
	}
	a, err := version.ParseSemantic(older)
	if err != nil {
		return err
	}
	b, err := version.ParseSemantic(newer)
	switch {
	case err != nil:
		return err
	case a.Major() > b.Major() || a.Major() == b.Major() && a.Minor() > b.Minor():
		return fmt.Errorf("%s is newer than %s", older, newer)
	case a.Major() == b.Major() && b.Minor()-a.Minor() <= 1, b.Major() == a.Major()+1 && b.Minor() == 0:
		return nil
	}
	return fmt.Errorf("%s is more than one minor version behind %s", older, newer)
}
