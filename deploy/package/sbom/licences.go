package main

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A licence is a file with terms or notices that must go with a library.
type licence struct{ path, text string }

var (
	licenceName = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying|notice|patents)([-._].*)?$`)
	// These are the extensions of files that only have such a name, as license_test.go.
	sourceExtensions = []string{".go", ".sh", ".py", ".js", ".json", ".yml", ".yaml", ".proto", ".tmpl", ".html"}
)

// findLicences returns those of a module, including those of the code that it took from others.
func findLicences(module fs.FS) ([]licence, error) {
	var found []licence
	err := fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && entry.Name() == "testdata":
			return fs.SkipDir
		case entry.IsDir() || !licenceName.MatchString(entry.Name()) || slices.Contains(sourceExtensions, path.Ext(name)):
			return nil
		}
		text, err := fs.ReadFile(module, name)
		found = append(found, licence{name, string(text)})
		return err
	})
	if err == nil && found == nil {
		err = errors.New("it has no licence file, so it cannot be distributed")
	}
	return found, err
}

const preamble = `Xebec includes the following software. Each text follows the list of the libraries that have it.

The source of a Go module is at its path, and "go mod download PATH@VERSION" fetches it. Where glibc and
libseccomp are listed, they are linked statically into runc; deploy/runtime/build.sh in Xebec's
source links runc again, with other versions of them if you wish.
`

// notices returns the licences of all libraries, with each distinct text once.
func (inv inventory) notices() []byte {
	var texts []string
	users := map[string]string{} // by text
	for _, l := range inv.libraries() {
		for _, file := range l.licences {
			text := strings.Trim(strings.ReplaceAll(file.text, "\r\n", "\n"), "\n")
			if users[text] == "" {
				texts = append(texts, text)
			}
			users[text] += fmt.Sprintf("%s %s: %s\n", l.name, l.version, file.path)
		}
	}
	out := []byte(preamble)
	for _, text := range texts {
		out = fmt.Appendf(out, "\n%s\n%s\n%s\n", strings.Repeat("=", 80), users[text], text)
	}
	return out
}
