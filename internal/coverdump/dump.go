//go:build cover

package coverdump

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime/coverage"
	"strings"
	"time"
)

// Go reads GOCOVERDIR before main starts, so only an init function can set it. Errors are ignored
// here: they lower the reported coverage, and must not change what the program does.
func init() {
	_ = os.MkdirAll(Dir, 0o777)
	_ = os.Chmod(Dir, 0o777) // The containers of a pod share it, and may have different users.
	_ = os.Setenv("GOCOVERDIR", Dir)
	process := fmt.Sprint(os.Getpid(), ".", time.Now().UnixNano())
	go func() {
		for range time.Tick(time.Second) {
			dump(process)
		}
	}()
}

// dump replaces the process's file of counters. `go tool covdata` expects its name to contain the
// hash of the metadata, which Go has written at the start.
func dump(process string) {
	metadata, _ := filepath.Glob(Dir + "/covmeta.*")
	var counters bytes.Buffer
	if len(metadata) != 1 || coverage.WriteCounters(&counters) != nil {
		return
	}
	if partial := Dir + "/partial." + process; os.WriteFile(partial, counters.Bytes(), 0o644) == nil {
		_ = os.Rename(partial, strings.Replace(metadata[0], "covmeta", "covcounters", 1)+"."+process)
	}
}
