// Command pack writes the archive that a xebec binary built with the tag "bundle" carries. The
// Makefile runs it after deploy/runtime/build.sh:
//
//	go run ./internal/bundle/pack RUNTIME-FOLDER ARCHIVE
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/xebec-io/xebec/internal/bundle"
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
	temp := args[1] + ".new"
	f, err := os.Create(temp)
	if err != nil {
		return err
	}
	defer os.Remove(temp)
	if err := errors.Join(bundle.Pack(f, args[0]), f.Close()); err != nil {
		return err
	}
	return os.Rename(temp, args[1])
}
