// Package diagnose finds out why something in a cluster does not work. It is behind `xebec why` and
// the dashboard's findings.
//
// A [Client] answers three questions with a [Report]: what is wrong with one object, what is wrong
// in the cluster, and whether a connection is allowed. Each kind of object has a rule, which
// returns a cause or follows a reference to the rule of another object: an Ingress to its Service,
// that to its pods, a pod to its claim. Where a component's decision matters, the rule calls that
// component's DryRun function and does not repeat its logic. Hints follow the rules: restarts,
// Warning events and other signs of trouble in objects that seem to work. Last, the history is
// searched for the change behind each cause.
//
// On the hub of a federation, a placed object is explained by the same rules in each member that
// has it, which the hub's relay lets the caller read.
//
// The rules keep these promises:
//
//  1. They only read, with the caller's permissions. What cannot be read is listed as not checked,
//     and never taken for missing.
//  2. A state that healthy objects pass through is a finding only once it has lasted.
//  3. A finding that is a symptom or a guess is marked as not certain.
//  4. The same objects at the same time give the same report.
//  5. A report has no control characters and no value of a Secret, and its commands are quoted.
//
// They do not look inside applications, and send no packets to pods.
package diagnose

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/internal/wellknown/customdns"
)

// questionTimeout bounds all requests of one question. What is not read by then is not checked.
const questionTimeout = time.Minute

// Client answers questions with the permissions of one caller. It is cheap to create, keeps no
// objects between calls, and is safe for concurrent use.
type Client struct {
	config *rest.Config
	api    kubernetes.Interface
	now    func() time.Time
}

// New returns a client that sends all requests with config.
func New(config *rest.Config) (*Client, error) {
	config = rest.CopyConfig(config)
	config.QPS, config.RateLimiter = -1, nil // a question bounds its own requests
	config.WarningHandlerWithContext = rest.NoWarnings{}
	api, err := kubernetes.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	return &Client{config, api, time.Now}, nil
}

// Explain follows an object's owners and references to the first cause. If the object itself cannot
// be read, it returns the API's error, unless a fault of the masters explains that.
func (c *Client) Explain(ctx context.Context, o Object) (*Report, error) {
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	q := c.newInquiry(ctx, o.Namespace)
	subject, err := q.readSubject(o)
	if err != nil {
		return q.withoutAPI(err)
	}
	q.subject = identify(subject)
	causes := q.explain(subject)
	if n, ok := subject.(*corev1.Namespace); ok {
		causes = append(causes, q.survey(n.Name)...)
	} else if subject.GetNamespace() != "" {
		causes = append(causes, q.placementFindings(subject.GetNamespace())...)
	}
	causes = append(causes, q.hints(causes)...)
	summary := fmt.Sprintf("%s has %s.", q.subject, count(len(unique(causes)), "problem"))
	if len(causes) == 0 {
		summary = q.allClear(fmt.Sprintf("No problem was found with %s.", q.subject))
	}
	return q.report(summary, causes), nil
}

// Problems lists the problems in a namespace, or in the whole cluster if namespace is empty.
func (c *Client) Problems(ctx context.Context, namespace string) (*Report, error) {
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	q := c.newInquiry(ctx, namespace)
	var causes []*cause
	if namespace == "" {
		if causes = q.controlPlane(); len(causes) > 0 && causes[0].Code == quorumLost {
			q.skip("objects: they cannot be read without a quorum")
			return q.report("The cluster has "+count(len(causes), "problem")+".", causes), nil
		}
	} else if n, found := get[*corev1.Namespace](q, "", namespace); found == missing {
		return nil, cleanError{apierrors.NewNotFound(corev1.Resource("namespaces"), namespace)}
	} else if found == present {
		causes = q.explain(n)
	}
	causes = unique(append(causes, q.survey(namespace)...))
	if q.succeeded == 0 && q.failure != nil {
		return q.withoutAPI(q.failure)
	}
	causes, q.progress = unique(append(causes, q.hints(causes)...)), ""
	switch {
	case len(causes) == 0:
		return q.report(q.allClear("No problem was found."), nil), nil
	case namespace == "":
		return q.report("The cluster has "+count(len(causes), "problem")+".", causes), nil
	}
	return q.report(fmt.Sprintf("Namespace %s has %s.", namespace, count(len(causes), "problem")), causes), nil
}

// Connect reports whether a connection would succeed. It sends no packet. The connection is allowed
// if the report has no finding and nothing that was not checked.
func (c *Client) Connect(ctx context.Context, connection Connection) (*Report, error) {
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	q := c.newInquiry(ctx, connection.To.Namespace)
	from, err := q.readSubject(connection.From)
	if err != nil {
		return q.withoutAPI(err)
	}
	to, err := q.readSubject(connection.To)
	if err != nil {
		return q.withoutAPI(err)
	}
	q.subject = identify(to)
	report, err := q.connect(from, to, connection)
	if err != nil {
		return nil, cleanError{err}
	}
	return report, nil
}

// withoutAPI answers a question whose first read has failed.
func (q *inquiry) withoutAPI(err error) (*Report, error) {
	if !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) && !apierrors.IsUnauthorized(err) && !apierrors.IsBadRequest(err) {
		if causes := q.controlPlane(); len(causes) > 0 && causes[0].Code == quorumLost {
			return q.report("Objects cannot be read, because the store has no quorum.", causes), nil
		}
	}
	return nil, cleanError{err}
}

// survey explains every object in a namespace, or in the cluster.
func (q *inquiry) survey(namespace string) (causes []*cause) {
	var wanted []*resource
	for _, r := range resources {
		if r.surveyed && (r.namespaced || namespace == "") {
			wanted = append(wanted, r)
		}
	}
	q.scope = namespace
	q.prefetch(wanted, namespace)
	for _, r := range wanted {
		for _, o := range q.list(r, namespace).items {
			if !superseded(q, o) {
				causes = append(causes, q.explain(o)...)
			}
		}
	}
	if namespace == "" || namespace == customdns.Namespace {
		if m, found := get[*corev1.ConfigMap](q, customdns.Namespace, customdns.Name); found == present {
			causes = append(causes, q.explain(m)...)
		}
	}
	return append(causes, q.placementFindings(namespace)...)
}

// allClear returns the summary of a report without findings.
func (q *inquiry) allClear(text string) string {
	if q.progress != "" {
		text += " " + q.progress
	}
	if q.surveying() {
		text += " Custom resources were checked only for Warning events."
	}
	if len(q.notChecked) > 0 {
		text += " Not everything could be checked."
	}
	return text
}
