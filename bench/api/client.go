package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

const (
	jsonMedia  = runtime.ContentTypeJSON
	tableMedia = jsonMedia + ";as=Table;v=v1;g=meta.k8s.io"
)

var protobufCodec = protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)

// client is one HTTP/2 connection. It sends what client-go sends, but decodes only what a load
// needs, because it shares the cores with the servers.
type client struct {
	url       string
	transport *http.Transport
}

func newClient(kubeconfig *clientcmdapi.Config) (*client, error) {
	config, err := clientcmd.NewDefaultClientConfig(*kubeconfig, nil).ClientConfig()
	if err != nil {
		return nil, err
	}
	secure, err := rest.TLSConfigFor(config)
	if err != nil {
		return nil, err
	}
	return &client{config.Host, &http.Transport{TLSClientConfig: secure, ForceAttemptHTTP2: true, DisableCompression: true}}, nil
}

// request is one API request. By default it is a GET that accepts protobuf.
type request struct {
	method, path string
	object       runtime.Object // the body
	patch        string         // or a strategic merge patch
	json         any            // or a body to send as JSON; in a PATCH, it is applied
	accept       string
	gzip         bool
	into         runtime.Object // takes the response; nil: it is read and dropped
}

func post(path string, object runtime.Object) request {
	return request{method: http.MethodPost, path: path, object: object}
}

// apply is a server-side apply.
func apply(path string, object any) request {
	return request{method: http.MethodPatch, path: path + "?fieldManager=" + user, json: object}
}

// do sends a request and reads all of the response.
func (c *client) do(ctx context.Context, r request) error {
	body, err := c.open(ctx, r)
	if err != nil {
		return err
	}
	defer body.Close()
	if r.into == nil {
		return drop(body)
	}
	data, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	return runtime.DecodeInto(protobufCodec, data, r.into)
}

var dropped = sync.Pool{New: func() any { return new([256 << 10]byte) }}

// drop discards a response in large reads, as client-go does. With io.Discard's 8 KiB reads, the
// server would get a window update for each.
func drop(body io.Reader) error {
	buffer := dropped.Get().(*[256 << 10]byte)
	defer dropped.Put(buffer)
	_, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, body, buffer[:])
	return err
}

// open sends a request and returns the body of its response, if that is a success.
func (c *client) open(ctx context.Context, r request) (io.ReadCloser, error) {
	header := http.Header{"User-Agent": {user}, "Accept": {cmp.Or(r.accept, runtime.ContentTypeProtobuf)}}
	if r.gzip {
		header.Set("Accept-Encoding", "gzip")
	}
	body := bytes.NewBufferString(r.patch)
	if r.patch != "" {
		header.Set("Content-Type", string(types.StrategicMergePatchType))
	}
	if r.object != nil {
		header.Set("Content-Type", runtime.ContentTypeProtobuf)
		if err := (runtime.WithVersionEncoder{Encoder: protobufCodec, ObjectTyper: scheme.Scheme}).Encode(r.object, body); err != nil {
			return nil, err
		}
	}
	if r.json != nil {
		header.Set("Content-Type", jsonMedia)
		if r.method == http.MethodPatch {
			header.Set("Content-Type", string(types.ApplyYAMLPatchType))
		}
		if err := json.NewEncoder(body).Encode(r.json); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, r.method, c.url+r.path, body)
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", req.Method, r.path, err)
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 500))
		return nil, fmt.Errorf("%s %s: %s: %q", req.Method, r.path, resp.Status, text)
	}
	return resp.Body, nil
}
