// Package quickstart keeps kubectl's packages from loading their translations in processes that are
// not kubectl. Loading them is the largest part of the program's initialization.
//
// It has to be an init function, since those packages translate in their own. Go initializes packages
// in the order of their import paths as far as imports allow, which puts this one before k8s.io's.
package quickstart

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"k8s.io/kubectl/pkg/util/i18n"
)

func init() {
	if len(os.Args) > 0 && strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe") != "kubectl" && !slices.Contains(os.Args, "kubectl") {
		_ = i18n.SetLoadTranslationsFunc(func() error { return nil }) // if it is too late, the start is only slower
	}
}
