package release

import (
	"crypto/rand"
	"crypto/sha256"
	"debug/elf"
	"fmt"
)

// BuildID identifies the content of a program without reading all of it: the Go linker's build ID
// ends in a hash of the file. A program without one gets a new ID each time.
func BuildID(program string) (string, error) {
	f, err := elf.Open(program)
	if err != nil {
		return "", err
	}
	defer f.Close()
	section := f.Section(".note.go.buildid")
	if section == nil {
		return rand.Text(), nil
	}
	note, err := section.Data()
	return fmt.Sprintf("%x", sha256.Sum256(note)), err
}
