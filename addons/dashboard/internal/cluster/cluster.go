// Package cluster reads and changes a cluster as one user, in the shapes that the dashboard's pages
// need. The values of Secrets leave it only through Reveal.
package cluster

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/oauth2"
	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/dashboard/internal/failover"
	"github.com/xebec-io/xebec/diagnose"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/apis/metricsapi"
	"github.com/xebec-io/xebec/internal/apis/undo"
)

// User is who a Client acts as.
type User struct {
	Name    string `json:"name"`
	Cluster string `json:"cluster"`
	// Member is the member of the cluster's federation that is being read, or empty.
	Member string `json:"member,omitempty"`
	// Namespace is where to start if the user may not see all namespaces.
	Namespace string `json:"namespace"`
}

// Client is the cluster as one user sees it. It is safe for concurrent use.
type Client struct {
	User User

	masters  *failover.Masters
	tokens   oauth2.TokenSource // nil: the kubeconfig's credentials
	config   *rest.Config
	typed    kubernetes.Interface
	dynamic  dynamic.Interface
	metadata metadata.Interface
	diagnose *diagnose.Client
	metrics  *metricsapi.Client
	logs     *logsapi.Client
	undo     *undo.Client

	kinds    memo[[]Kind]
	names    memo[[]Entry]
	problems memo[*diagnose.Report]
	capacity memo[*Capacity]
}

// Connect returns a client for the user of the tokens or, if tokens is nil, of the kubeconfig. It
// fails if the API server does not know that user.
func Connect(ctx context.Context, masters *failover.Masters, tokens oauth2.TokenSource) (c *Client, err error) {
	c = &Client{masters: masters, tokens: tokens}
	if err := c.use(c.withTokens(masters.Config())); err != nil {
		return nil, err
	}
	review, err := c.typed.AuthenticationV1().SelfSubjectReviews().Create(ctx, &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	if apierrors.IsUnauthorized(err) || err == nil && review.Status.UserInfo.Username == "system:anonymous" {
		return nil, apierrors.NewUnauthorized("the cluster does not accept these credentials: they may have expired")
	} else if err != nil {
		return nil, err
	}
	c.User = User{Name: review.Status.UserInfo.Username, Cluster: masters.Name, Namespace: masters.Namespace}
	if account, ok := strings.CutPrefix(c.User.Name, "system:serviceaccount:"); ok && c.User.Namespace == "" {
		c.User.Namespace, _, _ = strings.Cut(account, ":")
	}
	return c, nil
}

// use makes the clients of all APIs.
func (c *Client) use(config *rest.Config) (err error) {
	c.config = config
	if c.typed, err = kubernetes.NewForConfig(c.config); err != nil {
		return err
	}
	if c.dynamic, err = dynamic.NewForConfig(c.config); err != nil {
		return err
	}
	if c.metadata, err = metadata.NewForConfig(c.config); err != nil {
		return err
	}
	if c.diagnose, err = diagnose.New(c.config); err != nil {
		return err
	}
	if c.metrics, err = metricsapi.New(c.config); err != nil {
		return err
	}
	if c.undo, err = undo.New(c.config); err != nil {
		return err
	}
	if c.logs, err = logsapi.New(c.config); err != nil {
		return err
	}
	return nil
}

// REST returns a client for any path of the API.
func (c *Client) REST() rest.Interface { return c.typed.Discovery().RESTClient() }

func (c *Client) withTokens(config *rest.Config) *rest.Config {
	if c.tokens != nil {
		config.Wrap(func(next http.RoundTripper) http.RoundTripper {
			return &oauth2.Transport{Source: unauthorizedOnError{c.tokens}, Base: next}
		})
	}
	return config
}

// unauthorizedOnError sends a user whose token cannot be renewed back to the sign-in page.
type unauthorizedOnError struct{ oauth2.TokenSource }

func (s unauthorizedOnError) Token() (*oauth2.Token, error) {
	token, err := s.TokenSource.Token()
	if err != nil {
		return nil, apierrors.NewUnauthorized(err.Error())
	}
	return token, nil
}

func badRequest(format string, args ...any) error {
	return apierrors.NewBadRequest(fmt.Sprintf(format, args...))
}
