// Package coverdump gets coverage counters out of processes that tests kill or run in containers.
//
// Go writes a program's counters only when it exits, and only to a directory that the environment
// names. With the build tag cover, importing this package writes them to [Dir] every second.
// `make cover` collects them from there.
package coverdump

// Dir is on the one file system that every host and container can write to.
const Dir = "/dev/shm/xebec-cover"
