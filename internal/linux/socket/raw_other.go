//go:build !linux || race

package socket

import "syscall"

// Only these calls tell the race detector that a write happens before its read.

func read(fd uintptr, p []byte) (int, error) { return syscall.Read(int(fd), p) }

func write(fd uintptr, p []byte) (int, error) { return syscall.Write(int(fd), p) }
