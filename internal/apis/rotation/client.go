package rotation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"
)

// stepTimeout is just below the API server's limit for a request.
const stepTimeout = 55 * time.Second

// Send has a master take one step.
func Send(ctx context.Context, k kubernetes.Interface, r Request) (status Status, err error) {
	body, err := json.Marshal(r)
	if err == nil {
		err = post(ctx, k, Path, body, &status)
	}
	return status, err
}

// errNoRoute means that the server does not have the path.
var errNoRoute = errors.New("it does not run a Xebec release that can rotate keys: run `xebec upgrade`")

// post decodes the response into result, unless that is nil.
func post(ctx context.Context, k kubernetes.Interface, path string, body []byte, result any) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	text, err := k.Discovery().RESTClient().Post().AbsPath(path).SetHeader("Accept", "application/json").Body(body).DoRaw(ctx)
	var status struct{ Message string }
	switch {
	case apierrors.IsNotFound(err):
		return errNoRoute
	case err != nil && len(text) > 0 && json.Unmarshal(text, &status) != nil:
		return fmt.Errorf("%.1000s", strings.TrimSpace(string(text)))
	case status.Message != "":
		return errors.New(status.Message)
	case err != nil || result == nil:
		return err
	}
	return json.Unmarshal(text, result)
}
