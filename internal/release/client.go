//go:build !linux || client

package release

// Client is true in the programs for workstations, as full.go explains.
const Client = true
