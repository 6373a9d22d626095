// Command pause is the first process of every pod: it holds the pod's namespaces while containers
// come and go, and as process 1 of a shared process namespace it reaps orphaned processes.
//
// It is a separate program, not a subcommand of the xebec binary, because every pod runs one: this
// costs a megabyte of memory, the large binary would cost forty.
package main

import (
	"os"
	"os/signal"
	"syscall"
)

func main() {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGCHLD)
	for s := range signals {
		if s != syscall.SIGCHLD {
			return
		}
		// One signal may cover several children, so reap all that have exited.
		for {
			if pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); err != nil || pid <= 0 {
				break
			}
		}
	}
}
