package server

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/dashboard/internal/table"
	"github.com/xebec-io/xebec/internal/wait"
)

// refreshEvery bounds how often changes reach the browser, and so its traffic, whatever their rate.
const refreshEvery = 400 * time.Millisecond

// usageEvery is the pause between two reads of what pods or nodes use.
const usageEvery = 15 * time.Second

// streamRows sends the window of a list whenever it changes. The browser sends a table.View at
// first, and again when the user scrolls, sorts or filters.
func streamRows(ctx context.Context, u *user, r request, browser *socket) error {
	kind, err := u.Kind(ctx, r.param("kind"))
	if err != nil {
		return err
	}
	path, err := kind.Path(r.namespace())
	if err != nil {
		return err
	}
	mirror, release := u.lists.Open(table.Source{Path: path, Labels: r.param("labels"), Fields: r.param("fields")})
	defer release()
	var polling sync.WaitGroup
	defer polling.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	usage := make(chan *table.Extra)
	if kind.ID == "pods" || kind.ID == "nodes" {
		polling.Go(func() { pollUsage(ctx, u, r, usage) })
	}
	var (
		view    table.View
		sent    frame
		changed <-chan struct{}  // nil before the first view, and while due is pending
		due     <-chan time.Time // nil unless a change waits
		next    time.Time
	)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case message := <-browser.received:
			if err := json.Unmarshal(message, &view); err != nil {
				return apierrors.NewBadRequest("read the view: " + err.Error())
			}
		case <-changed:
			changed, due = nil, time.After(time.Until(next))
			continue
		case view.Extra = <-usage:
			if changed == nil {
				continue
			}
		case <-due:
		}
		var window table.Window
		window, changed, err = mirror.Window(view)
		due = nil
		f := frame{Data: window}
		if err != nil {
			f.Error = failureOf(err)
		}
		if reflect.DeepEqual(f, sent) {
			next = time.Now().Add(refreshEvery)
			continue
		}
		if err := browser.send(f); err != nil {
			return err
		}
		if sent = f; window.Total > 0 { // The first rows are not delayed.
			next = time.Now().Add(refreshEvery)
		}
	}
}

// pollUsage sends the columns of `kubectl top`, or nil while usage is unknown. It runs beside the
// stream so that a slow metrics API does not delay the rows.
func pollUsage(ctx context.Context, u *user, r request, to chan<- *table.Extra) {
	for again := true; again; again = wait.For(ctx, usageEvery) {
		var extra *table.Extra
		if usage := u.Usage(ctx, r.param("kind"), r.namespace(), r.param("labels")); usage != nil {
			extra = &table.Extra{Columns: []table.Column{{Name: "CPU", Width: 5}, {Name: "Memory", Width: 7}}, Cells: func(row *table.Row) []string {
				used, ok := usage[types.NamespacedName{Namespace: row.Namespace, Name: row.Name}]
				if !ok {
					return []string{"", ""}
				}
				return []string{fmt.Sprintf("%.0fm", used.CPU*1000), fmt.Sprintf("%.0fMi", used.Memory/(1<<20))}
			}}
		}
		select {
		case to <- extra:
		case <-ctx.Done():
		}
	}
}
