package collect

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/addons/logs/internal/store"
	"github.com/xebec-io/xebec/internal/apis/logsapi"
	"github.com/xebec-io/xebec/internal/loglimit"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	eventsCursor = "events"
	eventsPage   = 500
	// Events are stored once per eventsDelay, or per page, to save fsyncs.
	eventsDelay  = 200 * time.Millisecond
	listTimeout  = time.Minute
	watchTimeout = 30 * time.Minute
	retryDelay   = 2 * time.Second
)

// Events stores each version of the cluster's Events as a line. One node at a time should run it.
//
// Its cursor is the resourceVersion up to which this node has stored them. A node that takes over
// stores the Events that still exist again, with the same times and texts, and searches drop these
// duplicates.
type Events struct {
	Client kubernetes.Interface
	Node   string
	Store  *store.Store
	Logger *slog.Logger
}

// Run collects until ctx ends.
func (e *Events) Run(ctx context.Context) error {
	warnings := loglimit.New(e.Logger)
	for {
		version, err := e.list(ctx)
		for err == nil && ctx.Err() == nil {
			if version, err = e.watch(ctx, version); err == nil {
				wait.For(ctx, eventsDelay)
			}
		}
		if ctx.Err() == nil && !apierrors.IsResourceExpired(err) {
			warnings.Warn("", "collecting events failed, will retry", "err", err)
		}
		if !wait.For(ctx, retryDelay) {
			return nil
		}
	}
}

// list stores the Events that have changed since the cursor, and returns the list's version.
func (e *Events) list(ctx context.Context) (string, error) {
	cursors, err := e.Store.Cursors(eventsCursor)
	if err != nil {
		return "", err
	}
	stored := revision(string(cursors[eventsCursor]))
	for options := (metav1.ListOptions{Limit: eventsPage}); ; {
		call, cancel := context.WithTimeout(ctx, listTimeout)
		page, err := e.Client.CoreV1().Events("").List(call, options)
		cancel()
		if err != nil {
			return "", err
		}
		if revision(page.ResourceVersion) < stored {
			stored = 0 // The cluster was restored from a backup.
		}
		var fresh []*corev1.Event
		for i := range page.Items {
			if revision(page.Items[i].ResourceVersion) > stored {
				fresh = append(fresh, &page.Items[i])
			}
		}
		if options.Continue = page.Continue; page.Continue == "" {
			return page.ResourceVersion, e.append(fresh, page.ResourceVersion)
		}
		if err := e.append(fresh, ""); err != nil {
			return "", err
		}
	}
}

func revision(resourceVersion string) uint64 {
	n, _ := strconv.ParseUint(resourceVersion, 10, 64) // None counts as 0.
	return n
}

// watch stores the changes after a version until the watch ends, and returns the version reached.
func (e *Events) watch(ctx context.Context, version string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	w, err := e.Client.CoreV1().Events("").Watch(ctx, metav1.ListOptions{ResourceVersion: version, AllowWatchBookmarks: true})
	if err != nil {
		return "", err
	}
	defer w.Stop()
	var pending []*corev1.Event
	var due <-chan time.Time
	for {
		select {
		case change, open := <-w.ResultChan():
			event, ok := change.Object.(*corev1.Event)
			if !open || !ok {
				if err := e.append(pending, version); err != nil || !open || ctx.Err() != nil {
					return version, err
				}
				return "", fmt.Errorf("watch: %w", apierrors.FromObject(change.Object))
			}
			version = event.ResourceVersion
			if change.Type == watch.Added || change.Type == watch.Modified {
				if pending = append(pending, event); due == nil {
					due = time.After(eventsDelay)
				}
			}
			if len(pending) < eventsPage {
				continue
			}
		case <-due:
		}
		if err := e.append(pending, version); err != nil {
			return "", err
		}
		pending, due = nil, nil
	}
}

// append stores Events, and the cursor unless version is empty.
func (e *Events) append(events []*corev1.Event, version string) error {
	entries := map[string][]store.Entry{}
	for _, event := range events {
		entries[event.Namespace] = append(entries[event.Namespace], eventEntry(event, time.Now()))
	}
	var runs []store.Run
	for namespace, list := range entries {
		runs = append(runs, store.Run{Stream: &store.Stream{Source: logsapi.Events, Node: e.Node, Namespace: namespace}, Entries: list})
	}
	cursors := map[string][]byte{}
	if version != "" {
		cursors[eventsCursor] = []byte(version)
	}
	return e.Store.Append(runs, cursors)
}

func eventEntry(event *corev1.Event, now time.Time) store.Entry {
	count, times := max(event.Count, 1), []time.Time{event.LastTimestamp.Time, event.EventTime.Time}
	if event.Series != nil {
		count, times = event.Series.Count, append(times, event.Series.LastObservedTime.Time)
	}
	// The reporter sets these times, so one in the future is not believed.
	at := event.CreationTimestamp.Time
	for _, t := range times {
		if t.After(at) && t.Before(now.Add(time.Minute)) {
			at = t
		}
	}
	// Without HTML escapes, a search finds < and > in messages.
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(logsapi.Event{ // Strings and numbers always encode.
		Type: event.Type, Reason: event.Reason, Kind: event.InvolvedObject.Kind, Name: event.InvolvedObject.Name, Message: event.Message,
		Count: count, Reporter: cmp.Or(event.ReportingController, event.Source.Component), UID: string(event.UID),
	})
	return store.Entry{Time: store.Nanos(at), Text: bytes.TrimSpace(text.Bytes())}
}
