package support

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/diagnose"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
)

const (
	requestTimeout = 30 * time.Second
	// maxSystemLines of each master and node are taken from the logs add-on.
	maxSystemLines = 10_000
	maxAddonPods   = 200
	maxAddonLines  = 2000
)

// cluster collects from the API.
type cluster struct {
	*Bundle
	config *rest.Config
	client kubernetes.Interface
}

// AddCluster collects the cluster's state below cluster/. Most of it is available without a quorum.
// With systemLogs, it also takes the logs of all masters and nodes from the logs add-on.
func (b *Bundle) AddCluster(ctx context.Context, config *rest.Config, systemLogs bool) {
	config = rest.CopyConfig(config)
	config.Timeout, config.QPS, config.WarningHandler = requestTimeout, -1, rest.NoWarnings{}
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		b.Add("cluster", nil, err)
		return
	}
	c := &cluster{b, config, client}
	c.learnSecrets(ctx)
	for name, route := range map[string]string{
		"version.json": "/version", "readyz.txt": "/readyz?verbose", "metrics.txt": "/metrics", "masters.json": clusterapi.MastersPath,
	} {
		text, err := client.Discovery().RESTClient().Get().RequestURI(route).SetHeader("Accept", "*/*").MaxRetries(0).DoRaw(ctx)
		b.Add("cluster/"+name, text, err)
	}
	c.addObjects(ctx)
	c.addFindings(ctx)
	c.addAddonLogs(ctx)
	if systemLogs {
		c.addSystemLogs(ctx)
	}
}

// cached lists from a master's cache, which works without a quorum.
var cached = metav1.ListOptions{ResourceVersion: "0"}

// learnSecrets reads the values that must not appear in the bundle, wherever a component may have
// logged them.
func (c *cluster) learnSecrets(ctx context.Context) {
	defer c.redactor.seal()
	secrets, err := c.client.CoreV1().Secrets("").List(ctx, cached)
	if err != nil {
		c.Add("redaction", nil, fmt.Errorf("the Secrets cannot be listed, so their values are removed only where they look like credentials: %w", err))
		return
	}
	for _, s := range secrets.Items {
		for key, value := range s.Data {
			public := key == corev1.ServiceAccountNamespaceKey || strings.HasSuffix(key, ".crt") || s.Type == "xebec.io/host" ||
				s.Type == corev1.SecretTypeBootstrapToken && key != "token-secret"
			if !public {
				c.redactor.learn(string(value))
			}
		}
	}
	pods, err := c.client.CoreV1().Pods("").List(ctx, cached)
	if err != nil {
		return // shown with the objects
	}
	for _, p := range pods.Items {
		for _, container := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
			for _, variable := range container.Env {
				if sensitiveKey.MatchString(variable.Name) {
					c.redactor.learn(variable.Value)
				}
			}
		}
	}
}

func (c *cluster) addFindings(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 4*requestTimeout)
	defer cancel()
	var report *diagnose.Report
	client, err := diagnose.New(c.config)
	if err == nil {
		report, err = client.Problems(ctx, "")
	}
	if err != nil {
		c.Add("cluster/findings.json", nil, err)
		return
	}
	for i := range report.Findings {
		f := &report.Findings[i]
		f.Change = nil                                                      // It has a user's name, and values of ConfigMaps and variables.
		f.Evidence = slices.DeleteFunc(f.Evidence, func(line string) bool { // an application's output
			return strings.HasPrefix(line, "log: ") || strings.HasPrefix(line, "termination message: ")
		})
	}
	text, err := json.MarshalIndent(report, "", "  ")
	c.Add("cluster/findings.json", append(text, '\n'), err)
}

// addAddonLogs takes the logs of the pods that run Xebec's own image in its own namespaces.
func (c *cluster) addAddonLogs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 6*requestTimeout)
	defer cancel()
	pods, err := c.client.CoreV1().Pods("").List(ctx, cached)
	if err != nil {
		return // shown with the objects
	}
	own := slices.DeleteFunc(pods.Items, func(p corev1.Pod) bool {
		return p.Namespace != metav1.NamespaceSystem && !strings.HasPrefix(p.Namespace, "xebec-") ||
			!strings.HasPrefix(p.Spec.Containers[0].Image, "xebec.io/xebec:") || len(p.Status.ContainerStatuses) == 0
	})
	// If there are too many, those that have restarted tell the most.
	slices.SortStableFunc(own, func(a, b corev1.Pod) int {
		return cmp.Compare(b.Status.ContainerStatuses[0].RestartCount, a.Status.ContainerStatuses[0].RestartCount)
	})
	failedNodes := map[string]bool{} // each further request would wait as long
	for _, p := range own[:min(len(own), maxAddonPods)] {
		for _, previous := range []bool{false, true} {
			status := p.Status.ContainerStatuses[0]
			if failedNodes[p.Spec.NodeName] || previous && status.RestartCount == 0 || !previous && status.State.Waiting != nil {
				continue
			}
			name := path.Join("cluster/addons", p.Namespace, p.Name) + map[bool]string{false: ".log", true: ".previous.log"}[previous]
			options := &corev1.PodLogOptions{Container: status.Name, Previous: previous, TailLines: new(int64(maxAddonLines)), LimitBytes: new(int64(maxLogBytes))}
			start := time.Now()
			text, err := c.client.CoreV1().Pods(p.Namespace).GetLogs(p.Name, options).MaxRetries(0).Timeout(requestTimeout / 3).DoRaw(ctx)
			if err != nil {
				text, failedNodes[p.Spec.NodeName] = nil, time.Since(start) > time.Second
			}
			c.Add(name, text, err)
		}
	}
}

func (c *cluster) addSystemLogs(ctx context.Context) {
	var names []string
	masters, _ := clusterapi.Masters(ctx, c.client) // both errors are shown with the objects
	for _, m := range masters {
		names = append(names, m.Name)
	}
	if nodes, err := c.client.CoreV1().Nodes().List(ctx, cached); err == nil {
		for _, n := range nodes.Items {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	logs, err := logsapi.New(c.config)
	for _, name := range slices.Compact(names) {
		if err != nil || name == "" {
			continue
		}
		var text bytes.Buffer
		query := logsapi.Query{Source: logsapi.System, Node: name, Since: time.Now().Add(-c.since), Tail: maxSystemLines}
		limited, cancel := context.WithTimeout(ctx, 2*requestTimeout)
		var missing []logsapi.Missing
		missing, err = logs.Search(limited, query, func(l logsapi.Line) error {
			_, err := fmt.Fprintf(&text, "%s: %s\n", l.Container, l.Text)
			return err
		})
		cancel()
		var gap error
		if err == nil && text.Len() == 0 {
			gap = errors.New("the logs add-on has no lines of this host: use -f, or run this command there")
		}
		for _, m := range missing {
			gap = errors.Join(gap, fmt.Errorf("lines kept on %s are missing: %s", m.Node, m.Reason))
		}
		c.Add(path.Join("hosts", name, "system.log"), text.Bytes(), gap)
	}
	if err != nil {
		c.Add("hosts", nil, fmt.Errorf("%w: for the logs of all hosts, use -f, or run this command on each", err))
	}
}
