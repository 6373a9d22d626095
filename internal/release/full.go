//go:build linux && !client

package release

// Client is true in the programs for workstations, which have no server and cannot be given to a
// host: those for macOS and Windows, and for Linux with the build tag "client".
const Client = false
