package historyapi

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// The default and the largest Query.Limit.
const (
	DefaultLimit = 200
	MaxLimit     = 2000
)

// Query selects objects, and their changes since a point. Zero fields select everything.
type Query struct {
	Namespace string // includes the Namespace object
	Resource  schema.GroupResource
	Name      string // needs Resource

	// The point is a time, or the moment before the change with a revision.
	Since  time.Time
	Before int64

	// Limit bounds the changes of people and, separately, the automatic ones.
	Limit int64
	// Secrets asks for the values of Secrets.
	Secrets bool
	// Earlier includes earlier namespaces of the same name, for the resources that the user may read
	// in all namespaces.
	Earlier bool
	// Deleted limits states to the objects that were deleted since the point.
	Deleted bool
}

// Of returns q for one object.
func (q Query) Of(o Object) Query {
	q.Namespace, q.Resource, q.Name = o.Namespace, o.GroupResource(), o.Name
	return q
}

func (q Query) parameters() map[string]string {
	return map[string]string{
		"namespace": q.Namespace, "resource": q.Resource.String(), "name": q.Name,
		"since": q.Since.UTC().Format(time.RFC3339Nano), "before": strconv.FormatInt(q.Before, 10), "limit": strconv.FormatInt(q.Limit, 10),
		"secrets": strconv.FormatBool(q.Secrets), "earlier": strconv.FormatBool(q.Earlier), "deleted": strconv.FormatBool(q.Deleted),
	}
}

// ParseQuery reads the parameters of a request.
func ParseQuery(values url.Values) (q Query, err error) {
	for name := range values {
		if err := q.set(name, values.Get(name)); err != nil {
			return q, fmt.Errorf("parameter %.50q: %w", name, err)
		}
	}
	switch {
	case strings.Contains(q.Namespace+q.Resource.String()+q.Name, "/"):
		return q, errors.New("a namespace, resource or name cannot contain a slash")
	case q.Name != "" && q.Resource.Empty():
		return q, errors.New("a name needs a resource")
	case q.Before < 0 || q.Before > 0 && !q.Since.IsZero():
		return q, errors.New("give either a time or a positive revision")
	case q.Limit < 0 || q.Limit > MaxLimit:
		return q, fmt.Errorf("the limit must be from 1 to %d", MaxLimit)
	}
	return q, nil
}

func (q *Query) set(name, text string) (err error) {
	switch name {
	case "namespace":
		q.Namespace = text
	case "resource":
		q.Resource = schema.ParseGroupResource(text)
	case "name":
		q.Name = text
	case "since":
		q.Since, err = time.Parse(time.RFC3339Nano, text)
	case "before":
		q.Before, err = strconv.ParseInt(text, 10, 64)
	case "limit":
		q.Limit, err = strconv.ParseInt(text, 10, 64)
	case "secrets":
		q.Secrets, err = strconv.ParseBool(text)
	case "earlier":
		q.Earlier, err = strconv.ParseBool(text)
	case "deleted":
		q.Deleted, err = strconv.ParseBool(text)
	case "timeout": // client-go adds it
	default:
		err = errors.New("there is no such parameter")
	}
	return err
}
