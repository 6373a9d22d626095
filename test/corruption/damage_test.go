// Package corruption damages the disks of a cluster's members, one sector at a time, and checks
// that they recover.
package corruption

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const sectorBytes = 512

// change is one sector that does not hold any more what was written to it.
type change struct {
	path   string
	part   string // wal, snapshot, store or identity
	offset int64
	how    string
}

func (c change) String() string { return fmt.Sprintf("%s at offset %d: %s", c.path, c.offset, c.how) }

// parts of a member's directory, as often as a change hits them.
var parts = []string{"wal", "wal", "wal", "wal", "store", "store", "store", "store", "snapshot", "snapshot", "snapshot", "identity"}

// damage changes one sector below dir that holds something.
func damage(rnd *rand.Rand, disk vfs.FS, dir string) (change, error) {
	for {
		part := parts[rnd.IntN(len(parts))]
		files, err := find(disk, disk.PathJoin(dir, part))
		if err != nil {
			return change{}, err
		}
		if len(files) == 0 {
			continue
		}
		path := files[rnd.IntN(len(files))]
		content, err := read(disk, path)
		if err != nil {
			return change{}, err
		}
		var written []int // sectors that hold something
		for at := 0; at < len(content); at += sectorBytes {
			if len(bytes.Trim(content[at:min(at+sectorBytes, len(content))], "\x00")) > 0 {
				written = append(written, at)
			}
		}
		if len(written) == 0 {
			continue
		}
		at := written[rnd.IntN(len(written))]
		old := content[at:min(at+sectorBytes, len(content))]
		sector, how := alter(rnd, old, content)
		if bytes.Equal(sector, old) {
			continue
		}
		return change{path, part, int64(at), how}, overwrite(disk, path, int64(at), sector)
	}
}

// alter returns the sector's content after the damage.
func alter(rnd *rand.Rand, old, file []byte) (sector []byte, how string) {
	sector = bytes.Clone(old)
	switch rnd.IntN(4) {
	case 0:
		i := rnd.IntN(len(sector))
		sector[i] ^= 1 << rnd.IntN(8)
		return sector, fmt.Sprintf("one bit of byte %d", i)
	case 1:
		clear(sector)
		return sector, "zeros"
	case 2:
		for i := range sector {
			sector[i] = byte(rnd.Uint32())
		}
		return sector, "noise"
	default: // the disk wrote another sector to the wrong place
		copy(sector, file[rnd.IntN(len(file)/sectorBytes+1)*sectorBytes:])
		return sector, "another sector of the file"
	}
}

// find returns the files at or below path that have any content, in order.
func find(disk vfs.FS, path string) ([]string, error) {
	info, err := disk.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		if info.Size() == 0 {
			return nil, nil
		}
		return []string{path}, nil
	}
	names, err := disk.List(path)
	if err != nil {
		return nil, err
	}
	slices.Sort(names)
	var files []string
	for _, name := range names {
		below, err := find(disk, disk.PathJoin(path, name))
		if err != nil {
			return nil, err
		}
		files = append(files, below...)
	}
	return files, nil
}

func read(disk vfs.FS, path string) ([]byte, error) {
	file, err := disk.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(file)
}

func overwrite(disk vfs.FS, path string, offset int64, content []byte) error {
	file, err := disk.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(content, offset)
	return errors.Join(err, file.Sync(), file.Close())
}

// named reports whether a log names the file. Pebble names its tables by number, and its other
// files only by their directory.
func (c change) named(log string) bool {
	parts := strings.Split(c.path, "/")
	stem, kind, _ := strings.Cut(parts[len(parts)-1], ".")
	if c.part == "store" && kind != "sst" {
		stem = parts[len(parts)-2]
	}
	return strings.Contains(log, stem)
}
