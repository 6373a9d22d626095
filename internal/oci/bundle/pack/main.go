// Command pack writes the archive that a xebec binary built with the tag "bundle" carries. The
// Makefile runs it after deploy/runtime/build.sh:
//
//	go run ./internal/oci/bundle/pack RUNTIME-FOLDER ARCHIVE
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/oci/bundle"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "pack:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: pack RUNTIME-FOLDER ARCHIVE")
	}
	return disk.Replace(args[1], args[1]+".new", 0o644, func(f *os.File) error { return bundle.Pack(f, args[0]) })
}
