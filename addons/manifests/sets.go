package manifests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/xebec-io/xebec/addons/manifests/internal/apply"
	"github.com/xebec-io/xebec/internal/apis/helmapi"
	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/wait"
)

const (
	// repairEvery is how often unchanged manifests are applied again, which undoes edits.
	repairEvery = 10 * time.Minute
	passLimit   = 15 * time.Minute
	// maxMessages bounds each list in a set's status.
	maxMessages = 20
)

// pass is the last pass over the sets.
type pass struct {
	input   string
	results map[types.UID]apply.Result
	next    time.Time
	// removals paces the passes that only wait for deletions.
	removals wait.Backoff
	// chartDone asks for a retry, since a chart may have brought a missing CRD. Any worker sets it.
	chartDone atomic.Bool
}

func (l *leader) syncSets(ctx context.Context) error {
	sets, err := manifestapi.List(ctx, l.Dynamic)
	if err != nil {
		return err
	} else if len(sets) == 0 {
		l.setFailure(allSets, failure{}, "")
		return nil
	}
	var input string
	for _, s := range sets {
		input += fmt.Sprintln(s.UID, s.Generation)
	}
	unfinished := slices.ContainsFunc(sets, func(s *manifestapi.Set) bool {
		return l.pass.results[s.UID].Again || l.pass.results[s.UID].Problems != nil
	})
	if l.pass.chartDone.Swap(false) && unfinished || input != l.pass.input || !time.Now().Before(l.pass.next) {
		l.runPass(ctx, sets, input)
		if sets, err = manifestapi.List(ctx, l.Dynamic); err != nil { // for the new inventories
			return err
		}
	}
	l.loop.AddAfter(allSets, time.Until(l.pass.next))
	var errs []error
	for _, s := range sets {
		if result, ok := l.pass.results[s.UID]; ok && result.Generation == s.Generation {
			errs = append(errs, l.reportSet(ctx, s, result))
		}
	}
	return errors.Join(errs...)
}

func (l *leader) runPass(ctx context.Context, sets []*manifestapi.Set, input string) {
	if input != l.pass.input {
		l.pass.removals = wait.Backoff{First: time.Second, Max: resync}
	}
	response, err := l.inChild(ctx, request{Deployed: l.withChartsDeployed(ctx)}, passLimit)
	l.pass.input, l.pass.results, l.pass.next = input, response.Sets, time.Now().Add(repairEvery)
	if err != nil {
		l.pass.results = map[types.UID]apply.Result{}
		for _, s := range sets {
			l.pass.results[s.UID] = apply.Result{Generation: s.Generation, Problems: []string{err.Error()}}
		}
	}
	var failed failure
	again := false
	for _, s := range sets {
		result := l.pass.results[s.UID]
		for _, name := range result.Pruned {
			l.Logger.Info("manifests: pruned an object", "set", s.Name, "object", name)
			l.events.Eventf(reference(s), corev1.EventTypeNormal, "Pruned", "%s was deleted", name)
		}
		for _, name := range result.Kept {
			l.events.Eventf(reference(s), corev1.EventTypeNormal, "Kept", "%s has left the manifests, and stays in the cluster", name)
		}
		if again = again || result.Again; result.Problems != nil {
			failed = l.failureOf(allSets, input).after(input, errors.New(result.Problems[0]))
			l.pass.next = failed.retry
		}
	}
	if again {
		if soon := time.Now().Add(l.pass.removals.Next()); soon.Before(l.pass.next) {
			l.pass.next = soon
		}
	}
	l.setFailure(allSets, failed, manifestapi.Sets.Resource)
}

// withChartsDeployed returns the generations of those sets that the last pass has applied, and whose
// charts need no more work.
func (l *leader) withChartsDeployed(ctx context.Context) map[types.UID]int64 {
	generations := map[types.UID]int64{}
	for uid, result := range l.pass.results {
		if result.Applied && !slices.ContainsFunc(result.Charts, func(k key) bool {
			c, err := l.observe(ctx, k)
			return err != nil || !c.isSettled()
		}) {
			generations[uid] = result.Generation
		}
	}
	return generations
}

func reference(s *manifestapi.Set) *corev1.ObjectReference {
	return &corev1.ObjectReference{APIVersion: manifestapi.APIVersion, Kind: manifestapi.Kind, Name: s.Name, UID: s.UID}
}

// reportSet writes the result of a pass into a set's status, together with the state of its charts.
func (l *leader) reportSet(ctx context.Context, s *manifestapi.Set, result apply.Result) error {
	p := manifestapi.Progress{ObservedGeneration: result.Generation, Problems: slices.Clone(result.Problems), Waiting: slices.Clone(result.Waiting)}
	seen := map[key]bool{}
	for _, e := range s.Status.Inventory {
		k := key{Namespace: e.Namespace, Name: e.Name}
		if e.Group != helmapi.Group || seen[k] {
			continue
		}
		seen[k] = true
		c, err := l.observe(ctx, k)
		if err != nil {
			return err
		}
		switch failed := l.failureOf(k, c.input); {
		case c.state == absent, c.state == deployed, c.state == unmanaged:
		case c.refusal != nil:
			p.Problems = append(p.Problems, fmt.Sprintf("HelmChart %s: %v", k, c.refusal))
		case failed.err != nil:
			p.Problems = append(p.Problems, fmt.Sprintf("HelmChart %s: %v", k, failed.err))
		default:
			p.Waiting = append(p.Waiting, fmt.Sprintf("HelmChart %s: %s", k, c.activity()))
		}
	}
	p.Held = shortList(slices.Clone(result.Held))
	p.Ready = len(p.Problems)+len(p.Waiting) == 0 && !result.Again
	p.Problems, p.Waiting = shortList(p.Problems), shortList(p.Waiting)
	if equality.Semantic.DeepEqual(p, s.Status.Progress) {
		return nil
	}
	for _, problem := range p.Problems {
		if !slices.Contains(s.Status.Problems, problem) {
			l.events.Event(reference(s), corev1.EventTypeWarning, "ApplyFailed", problem)
		}
	}
	patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"uid": s.UID}, "status": p}) // strings and numbers
	_, err := l.Dynamic.Resource(manifestapi.Sets).Patch(ctx, s.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}

func shortList(messages []string) []string {
	if len(messages) > maxMessages {
		messages = append(messages[:maxMessages], fmt.Sprintf("and %d more", len(messages)-maxMessages))
	}
	for i := range messages {
		messages[i] = abridged(messages[i])
	}
	return messages
}
