//go:build unix

package main

import (
	"os/signal"
	"syscall"
)

// failBackgroundReads makes a read from the terminal fail in a background job, instead of stopping it.
func failBackgroundReads() { signal.Ignore(syscall.SIGTTIN) }
