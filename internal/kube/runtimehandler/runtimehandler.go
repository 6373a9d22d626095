// Package runtimehandler names the container runtimes that nodes detect and masters publish as
// RuntimeClasses.
package runtimehandler

// The names of the CRI handlers, and of their RuntimeClasses.
const (
	Crun   = "crun"
	Kata   = "kata"
	NVIDIA = "nvidia"
	Runsc  = "runsc"
)

// All returns the names.
func All() []string { return []string{Crun, Kata, NVIDIA, Runsc} }
