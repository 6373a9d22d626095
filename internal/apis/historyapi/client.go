package historyapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
)

const requestTimeout = time.Minute

// ErrOff means that the cluster keeps no history.
var ErrOff = errors.New("the cluster keeps no history: its masters run with --history-retention=0, or are older than this program")

// Client reads the history with the REST client of any API group.
type Client struct{ REST rest.Interface }

// Changes lists changes.
func (c Client) Changes(ctx context.Context, q Query) (*Changes, error) {
	return call[Changes](ctx, c, http.MethodGet, ChangesPath, q)
}

// States returns objects as they were at the query's point.
func (c Client) States(ctx context.Context, q Query) (*States, error) {
	return call[States](ctx, c, http.MethodGet, StatesPath, q)
}

// Purge deletes all earlier states of the selected objects. Who changed them and when is kept.
func (c Client) Purge(ctx context.Context, q Query) (*Purged, error) {
	return call[Purged](ctx, c, http.MethodDelete, StatesPath, q)
}

func call[T any](ctx context.Context, c Client, method, path string, q Query) (*T, error) {
	request := c.REST.Verb(method).AbsPath(path).SetHeader("Accept", "application/json").Timeout(requestTimeout)
	defaults := Query{}.parameters()
	for name, value := range q.parameters() {
		if value != defaults[name] {
			request.Param(name, value)
		}
	}
	result := request.Do(ctx)
	body, err := result.Raw()
	if apierrors.IsNotFound(err) {
		return nil, ErrOff
	} else if err != nil {
		return nil, result.Error()
	}
	response := new(T)
	return response, json.Unmarshal(body, response)
}
