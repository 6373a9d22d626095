package main

import (
	"bytes"
	"os"
	"runtime"
)

var allocated [][]byte

// consume takes n MiB of memory, or starts n threads, and keeps them.
func consume(what string, n int) {
	for range n {
		if what == "allocate" {
			allocated = append(allocated, bytes.Repeat([]byte{1}, 1<<20))
			continue
		}
		started := make(chan struct{})
		go func() {
			runtime.LockOSThread()
			close(started)
			select {}
		}()
		<-started
	}
}

// fill writes a file of n MiB.
func fill(path string, n int) {
	f, err := os.Create(path)
	fail(err)
	block := bytes.Repeat([]byte{1}, 1<<20)
	for range n {
		_, err := f.Write(block)
		fail(err)
	}
	fail(f.Close())
}
