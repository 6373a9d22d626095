package target

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/xebec-io/xebec/backup"
)

const (
	defaultEndpoint = "s3.amazonaws.com"
	// partBytes is the memory that an upload of unknown length needs. With at most 10,000 parts, it
	// limits an object to 160 GB.
	partBytes = 16 << 20
)

// bucket stores objects in S3-compatible storage.
type bucket struct {
	client       *minio.Client
	name, prefix string
}

// openBucket parses s3://BUCKET/PREFIX?endpoint=HOST:PORT&region=REGION&insecure=true. As with the
// AWS tools, the credentials come from the environment, ~/.aws/credentials or the instance's role.
//
// It rejects whatever it does not understand, because a mistyped endpoint option would otherwise
// send the backups to the default endpoint.
func openBucket(text string) (backup.Target, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil && strings.Contains(text, "@"), err == nil && u.User != nil: // A key with a slash does not parse.
		return nil, errors.New("the URL contains credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	case err != nil:
		return nil, errors.Unwrap(err) // No error quotes the URL, which may contain a secret.
	case u.Host == "" || u.Port() != "":
		return nil, errors.New("expected s3://BUCKET/PREFIX?endpoint=HOST:PORT")
	case u.Fragment != "" || strings.Contains(u.Host+u.Path, "endpoint="):
		return nil, errors.New(`the options must start with "?" and be separated by "&"`)
	}
	endpoint, options, err := parseOptions(u.RawQuery)
	if err != nil {
		return nil, err
	}
	options.Creds = credentials.NewChainCredentials([]credentials.Provider{
		&credentials.EnvAWS{}, &credentials.FileAWSCredentials{Filename: credentialsFile()}, &credentials.IAM{},
	})
	if options.Transport, err = newTransport(options.Secure); err != nil {
		return nil, err
	}
	client, err := minio.New(endpoint, options)
	if err != nil {
		return nil, err
	}
	prefix := strings.Trim(u.Path, "/")
	if prefix != "" {
		prefix += "/"
	}
	return &bucket{client: client, name: u.Host, prefix: prefix}, nil
}

func parseOptions(query string) (endpoint string, _ *minio.Options, _ error) {
	values, err := url.ParseQuery(query)
	if err != nil {
		return "", nil, err
	}
	endpoint, options := defaultEndpoint, &minio.Options{Secure: true}
	if text := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")); text != "" && !values.Has("endpoint") {
		u, err := url.Parse(text)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.Trim(u.Path, "/") != "" {
			return "", nil, errors.New("AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL must be https://HOST[:PORT] or http://HOST[:PORT]")
		}
		endpoint, options.Secure = u.Host, u.Scheme == "https"
	}
	for name, list := range values {
		value := list[0]
		switch {
		case name != "endpoint" && name != "region" && name != "insecure":
			return "", nil, fmt.Errorf("unknown option %q: the options are endpoint, region and insecure", name)
		case len(list) > 1 || name == "endpoint" && value == "":
			return "", nil, fmt.Errorf("the option %q needs exactly one value", name)
		case name == "endpoint" && strings.ContainsAny(value, "/@"):
			return "", nil, errors.New("the endpoint must be HOST or HOST:PORT; for plain HTTP add insecure=true")
		case name == "endpoint":
			endpoint = value
		case name == "region":
			options.Region = value
		case value != "true" && value != "false":
			return "", nil, fmt.Errorf("the option insecure must be true or false, not %q", value)
		default:
			options.Secure = value == "false"
		}
	}
	return endpoint, options, nil
}

// newTransport trusts only the CAs in AWS_CA_BUNDLE if that is set, as the AWS tools do.
func newTransport(secure bool) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(secure)
	bundle := os.Getenv("AWS_CA_BUNDLE")
	if err != nil || !secure || bundle == "" {
		return transport, err
	}
	pem, err := os.ReadFile(bundle)
	if err != nil {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %w", err)
	}
	transport.TLSClientConfig.RootCAs = x509.NewCertPool()
	if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("AWS_CA_BUNDLE: %s has no PEM certificate", bundle)
	}
	return transport, nil
}

// Put implements backup.Target.
func (b *bucket) Put(ctx context.Context, name string, content io.Reader, size int64) error {
	// Google gets an object in one request, so the checksum of a stream cannot precede it. The
	// archiver reads back what it wrote.
	md5 := size >= 0 || !s3utils.IsGoogleEndpoint(*b.client.EndpointURL())
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, content, size, minio.PutObjectOptions{PartSize: partBytes, SendContentMd5: md5})
	return err
}

// Open implements backup.Target.
func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	// Core sends one GET. The Client's reader would send a HEAD first.
	object, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	if response := minio.ToErrorResponse(err); response.StatusCode == http.StatusNotFound && response.Code != minio.NoSuchBucket {
		return nil, fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	return object, err
}

// List implements backup.Target.
func (b *bucket) List(ctx context.Context) ([]backup.Object, error) {
	return b.list(ctx, nil, b.prefix, "")
}

// ListDir lists the objects under dir.
func (b *bucket) ListDir(ctx context.Context, dir string) ([]backup.Object, error) {
	return b.list(ctx, nil, b.prefix+dir+"/", "")
}

// list appends the objects that have a prefix and sort after a key.
func (b *bucket) list(ctx context.Context, list []backup.Object, prefix, after string) ([]backup.Object, error) {
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: prefix, StartAfter: after, Recursive: true}) {
		if o.Err != nil {
			return nil, o.Err
		}
		if volumes := b.prefix + backup.VolumesDir + "/"; prefix == b.prefix && after == "" && strings.HasPrefix(o.Key, volumes) {
			return b.list(ctx, list, prefix, volumes+"~")
		}
		list = append(list, backup.Object{Name: strings.TrimPrefix(o.Key, b.prefix), Bytes: o.Size})
	}
	// The client ends a listing without an error if ctx ends between two pages.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return list, nil
}

// Remove implements backup.Target.
func (b *bucket) Remove(ctx context.Context, name string) error {
	return b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})
}

// credentialsFile finds ~/.aws/credentials for a service, which has no HOME. Otherwise it leaves
// the choice to the library.
func credentialsFile() string {
	if u, err := user.Current(); err == nil && os.Getenv("HOME")+os.Getenv("AWS_SHARED_CREDENTIALS_FILE") == "" {
		return filepath.Join(u.HomeDir, ".aws", "credentials")
	}
	return ""
}
