package collect

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/logdir"
)

// logID names the log of one run of a container, or of one of Xebec's components.
type logID struct {
	system      bool
	owner, name string // the directories: a pod's and a container's, or a host's and a component's
	restart     int
}

const cursorPrefix = "file/"

func (id logID) cursorName() string {
	return cursorPrefix + id.owner + "/" + id.name + "/" + strconv.Itoa(id.restart)
}

func (id logID) stream(root, node string) *store.Stream {
	if id.system {
		return &store.Stream{Source: logsapi.System, Node: id.owner, Container: id.name}
	}
	parts := strings.Split(id.owner, "_")
	return &store.Stream{
		Source: logsapi.Containers, Node: node, Namespace: parts[0], Pod: parts[1], Container: id.name, Restart: id.restart,
		Labels: logdir.Labels(root, id.owner),
	}
}

// logFile is one of the files of a log.
type logFile struct {
	path    string
	retired bool // the kubelet has removed it, and it is ours to delete
}

// listLogs returns the files of all logs, each log's oldest first.
//
// Files move from a pod's directory to logdir.Unread, never back. Listing them in that order may
// thus show a file twice, which opening it reveals, but does not miss one.
func listLogs(root string) (map[logID][]logFile, error) {
	logs := map[logID][]logFile{}
	for _, area := range []string{"", logdir.Unread, logdir.System} {
		owners, err := readDir(filepath.Join(root, area), true)
		if err != nil {
			return nil, err
		}
		for _, owner := range owners {
			if area != logdir.System && strings.Count(owner, "_") != 2 {
				continue
			}
			names, err := readDir(filepath.Join(root, area, owner), true)
			if err != nil {
				return nil, err
			}
			for _, name := range names {
				if err := listFiles(logs, root, area, logID{system: area == logdir.System, owner: owner, name: name}); err != nil {
					return nil, err
				}
			}
		}
	}
	return logs, nil
}

// relist returns what listLogs would now return for one log.
func relist(root string, id logID) ([]logFile, error) {
	logs := map[logID][]logFile{}
	if id.system {
		err := listFiles(logs, root, logdir.System, id)
		return logs[id], err
	}
	err := errors.Join(listFiles(logs, root, "", id), listFiles(logs, root, logdir.Unread, id))
	return logs[id], err
}

// listFiles puts the files of one directory before those that the logs have already.
func listFiles(logs map[logID][]logFile, root, area string, id logID) error {
	dir := filepath.Join(root, area, id.owner, id.name)
	names, err := readDir(dir, false)
	// The current file is the newest, and the suffixes of the others are times.
	for _, current := range []bool{true, false} {
		for _, name := range slices.Backward(names) {
			number, _, _ := strings.Cut(name, ".")
			if restart, err := strconv.Atoi(number); err == nil && isCurrent(name) == current {
				id.restart = restart
				logs[id] = slices.Insert(logs[id], 0, logFile{filepath.Join(dir, name), area == logdir.Unread})
			}
		}
	}
	return err
}

func isCurrent(name string) bool { return strings.HasSuffix(name, ".log") }

// readDir returns the sorted names of the directories, or the regular files, in a directory that
// may be gone.
func readDir(dir string, directories bool) (names []string, _ error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if directories && e.IsDir() || !directories && e.Type().IsRegular() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}
