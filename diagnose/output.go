package diagnose

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/api/references"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/plaintext"
)

const (
	maxLogs    = 20 // findings with log lines in one report
	logLines   = 50 // that are read
	lastLines  = 3  // that are shown
	logBytes   = 256 << 10
	logTimeout = time.Second // the answer does not wait for a slow node

	// A shorter value of a Secret, such as "1" or "no", is found in any text.
	minSecretLength = 4
	withheld        = "(not shown: it may quote a Secret that has changed or could not be read)"
)

// logRequest names the container instance whose last lines belong to a finding.
type logRequest struct {
	pod       *corev1.Pod
	container string
	previous  bool
	job       *batchv1.Job // if set, pod is only its template, and the lines are those of the logs add-on
}

func keptLog(job *batchv1.Job) logRequest {
	return logRequest{job: job, pod: &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: job.Namespace, CreationTimestamp: job.CreationTimestamp}, Spec: job.Spec.Template.Spec}}
}

func (l logRequest) command() string {
	if l.job != nil {
		return plaintext.Command("xebec", "logs", "-n", l.job.Namespace, identify(l.job).String())
	}
	flags := []string{"-c", l.container}
	if l.previous {
		flags = append(flags, "--previous")
	}
	return kubectl("logs", identify(l.pod), flags...)
}

// withLog asks for log lines as evidence, unless another pod with the same cause already provides
// them.
func withLog(causes []*cause, l logRequest) []*cause {
	causes[0].log = cmp.Or(causes[0].log, &l)
	return causes
}

// addLogs adds the last lines of containers' logs to the first causes that ask for them.
func (q *inquiry) addLogs(causes []*cause) {
	causes = filter(causes, func(c *cause) bool { return c.log != nil })
	causes = causes[:min(len(causes), maxLogs)]
	ctx, cancel := context.WithTimeout(q.ctx, logTimeout)
	defer cancel()
	texts, errs := make([][]byte, len(causes)), make([]error, len(causes))
	var requests sync.WaitGroup
	for i, c := range causes {
		requests.Go(func() { texts[i], errs[i] = q.readLog(ctx, c.log) })
	}
	requests.Wait()
	for i, c := range causes {
		text := string(texts[i])
		switch err := errs[i]; {
		case apierrors.IsBadRequest(err) || apierrors.IsNotFound(err) || errors.Is(err, logsapi.ErrDisabled): // that instance is gone
			continue
		case err != nil:
			q.failed("logs", c.log.pod.Namespace, err)
			continue
		case len(text) >= logBytes: // the cut may have split a Secret's value
			text = text[:strings.LastIndexByte(text, '\n')+1]
		}
		for _, line := range excerpt(q.redact(c.log.pod, text)) {
			c.Evidence = append(c.Evidence, "log: "+line)
		}
		if c.log.job != nil && text != "" && q.federation.hub != nil { // The command cannot name a member.
			c.Next = c.log.command()
		}
	}
}

// readLog may run concurrently.
func (r *reader) readLog(ctx context.Context, l *logRequest) (text []byte, _ error) {
	if l.job == nil {
		options := &corev1.PodLogOptions{Container: l.container, Previous: l.previous, TailLines: new(int64(logLines)), LimitBytes: new(int64(logBytes))}
		return r.api.CoreV1().Pods(l.pod.Namespace).GetLogs(l.pod.Name, options).MaxRetries(0).DoRaw(ctx)
	}
	client, err := logsapi.New(r.config)
	if err != nil {
		return nil, err
	}
	query := logsapi.Query{Namespace: l.job.Namespace, Selector: metav1.FormatLabelSelector(l.job.Spec.Selector), Since: l.job.CreationTimestamp.Add(-slow), Tail: logLines}
	if failed := jobCondition(l.job, batchv1.JobFailed); failed != nil && failed.LastTransitionTime.After(query.Since) {
		query.Until = failed.LastTransitionTime.Add(slow) // The margins are for the nodes' clocks.
	}
	missing, err := client.Search(ctx, query, func(line logsapi.Line) error {
		if len(line.Text) < logBytes/logLines {
			text = append(text, line.Text+"\n"...)
		}
		return nil
	})
	if err == nil && len(text) == 0 && len(missing) > 0 {
		err = fmt.Errorf("node %s: %s", missing[0].Node, missing[0].Reason)
	}
	return text, err
}

var failureLine = regexp.MustCompile(`(?i)\b(panic|fatal|emerg|error)\b[^(.]|(error|exception):`)

// excerpt returns the last lines of a log. A stack trace or shutdown messages often follow the line
// that tells the cause, so the last one that looks like a failure is put before them.
func excerpt(log string) []string {
	lines := filter(strings.Split(log, "\n"), func(line string) bool { return strings.TrimSpace(line) != "" })
	first := max(0, len(lines)-lastLines)
	for i, line := range slices.Backward(lines[:first]) {
		if !failureLine.MatchString(line) {
			continue
		} else if i == first-1 {
			return lines[i:]
		}
		return append([]string{line, "..."}, lines[first:]...)
	}
	return lines[first:]
}

// redact removes the values of a pod's Secrets from text that one of its containers may have
// produced. It finds each value, its lines and its base64 form, but no other encoding. If one of
// the Secrets cannot be read, or may have had other values while the pod ran, the text is withheld.
func (q *inquiry) redact(pod *corev1.Pod, text string) string {
	if text == "" {
		return ""
	}
	visible := *pod
	visible.Spec.ImagePullSecrets = nil // containers do not get them
	var values []string
	for _, ref := range references.OfPod(&visible) {
		if ref.Resource != "secrets" {
			continue
		}
		secret, found := get[*corev1.Secret](q, pod.Namespace, ref.Name)
		if found == missing && !needsSecret(pod, ref.Name) {
			continue
		} else if found != present || lastChange(secret, dataFields...).After(pod.CreationTimestamp.Time) {
			return withheld
		}
		for _, value := range secret.Data {
			if len(value) >= minSecretLength {
				values = append(values, base64.StdEncoding.EncodeToString(value))
			}
			for line := range strings.Lines(string(value)) {
				if line = strings.TrimSpace(line); len(line) >= minSecretLength {
					values = append(values, line)
				}
			}
		}
	}
	// The longest goes first, because one value can be part of another.
	slices.SortFunc(values, func(a, b string) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(a, b)) })
	for _, value := range values {
		text = strings.ReplaceAll(text, value, "***")
	}
	return text
}

// needsSecret reports whether a pod has started, and could not have without the Secret.
func needsSecret(pod *corev1.Pod, name string) bool {
	return pod.Status.Phase != corev1.PodPending && slices.ContainsFunc(sourcesOf(pod), func(s source) bool { return s.secret && s.name == name })
}
