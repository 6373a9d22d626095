// Package target implements backup.Target for a directory and for a bucket of S3-compatible
// storage.
package target

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/xebec-io/xebec/backup"
)

// Usage describes the argument of Open, for help texts.
const Usage = "a directory, or s3://BUCKET/PREFIX?endpoint=HOST:PORT&region=REGION"

// scheme matches the start of a URL, also of one with a single slash.
var scheme = regexp.MustCompile(`^([A-Za-z][A-Za-z0-9+.-]*):/`)

// Open returns the target that a flag names. It creates a directory that does not exist, and makes
// no connection to a bucket.
func Open(text string) (t backup.Target, err error) {
	switch match := scheme.FindStringSubmatch(text); {
	case text == "":
		return nil, fmt.Errorf("no backup target is given: name %s", Usage)
	case match == nil:
		t, err = openDirectory(text)
	case match[1] == "s3":
		t, err = openBucket(text)
	default:
		err = fmt.Errorf("unsupported scheme %q: name %s", match[1], Usage)
	}
	if err != nil {
		return nil, fmt.Errorf("open backup target: %w", err)
	}
	return t, nil
}

// OpenExisting is like Open, for readers: a directory that does not exist is an error.
func OpenExisting(text string) (backup.Target, error) {
	if text != "" && !scheme.MatchString(text) {
		if _, err := os.Stat(text); err != nil {
			return nil, fmt.Errorf("open backup target: %w", err)
		}
	}
	return Open(text)
}

// OpenForArchiver is like Open, but does not touch a directory, whose mount may hang. The archiver
// creates it, unless the earlier backups were on a file system that is not mounted now.
func OpenForArchiver(text string) (backup.Target, error) {
	if text == "" || scheme.MatchString(text) {
		return Open(text)
	}
	root, err := filepath.Abs(text)
	if err != nil {
		return nil, fmt.Errorf("open backup target: %w", err)
	}
	return &mounted{directory: newDirectory(root), fstab: "/etc/fstab"}, nil
}
