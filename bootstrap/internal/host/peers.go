//go:build linux && !client

package host

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/disk"
)

// These files in a master's data directory list peer URLs, and outlast the loss of the store.
const (
	// PeersFile has the other members. It exists once the master has been in a cluster.
	PeersFile = "peers"
	// FormerPeersFile has the masters that a recovery or a restore gave up, until they rejoin. One
	// of them may be recovered later, and nothing else would tell this master.
	FormerPeersFile = "peers.former"
)

// ReadPeers returns the URLs in those of the files that exist.
func ReadPeers(dataDir string, files ...string) ([]string, error) {
	var urls []string
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(dataDir, file))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		urls = append(urls, strings.Fields(string(text))...)
	}
	return urls, nil
}

// WriteFormerPeers replaces FormerPeersFile.
func WriteFormerPeers(dataDir string, urls []string) error {
	text := strings.Join(slices.Compact(slices.Sorted(slices.Values(urls))), "\n")
	return disk.ReplaceFile(filepath.Join(dataDir, FormerPeersFile), []byte(text+"\n"), 0o600)
}

// RetirePeers adds the present peers and some more to the former ones.
func RetirePeers(dataDir string, more ...string) error {
	urls, err := ReadPeers(dataDir, PeersFile, FormerPeersFile)
	if err != nil {
		return err
	}
	return WriteFormerPeers(dataDir, append(urls, more...))
}
