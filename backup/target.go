package backup

import (
	"context"
	"io"
)

// Target is an object store outside the cluster. Object names are slash-separated paths. Its
// methods are called concurrently.
type Target interface {
	// Put stores an object atomically, replacing any of the same name. The object is durable on
	// return. size is -1 if it is unknown.
	Put(ctx context.Context, name string, content io.Reader, size int64) error
	// Open reads an object. The error is fs.ErrNotExist if there is none.
	Open(ctx context.Context, name string) (io.ReadCloser, error)
	// List returns all objects, sorted by name, but may leave out [VolumesDir]. It fails rather than
	// return a partial list.
	List(ctx context.Context) ([]Object, error)
	// Remove deletes an object. It is not an error if the object does not exist.
	Remove(ctx context.Context, name string) error
}

// dirLister is an optional method of a Target. It lets a cluster list its own archive without the
// time and the permissions that listing other clusters' archives would take.
type dirLister interface {
	// ListDir is like List, but returns only the objects whose names start with dir and a slash.
	ListDir(ctx context.Context, dir string) ([]Object, error)
}

// Object describes an object on a Target.
type Object struct {
	Name  string
	Bytes int64
}
