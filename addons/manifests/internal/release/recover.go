package release

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/kube"
	anyrelease "helm.sh/helm/v4/pkg/release"
	"helm.sh/helm/v4/pkg/release/common"
	helmrelease "helm.sh/helm/v4/pkg/release/v1"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"helm.sh/helm/v4/pkg/storage/driver"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

const (
	// interrupted replaces the digest of a revision whose process was killed. That is no failure of the
	// chart, so the failure policy does not apply.
	interrupted = "interrupted"
	// abandonedAfter is when an operation of the helm command counts as interrupted.
	abandonedAfter = 30 * time.Minute
)

func isOurs(r *revision) bool {
	return isTrusted(r) && r.Labels[revisionLabel] == strconv.Itoa(r.Version)
}

// recover ends a pending revision, which would make Helm refuse all further operations.
func (o *operation) recover() error {
	last := o.last()
	if last == nil || !last.Info.Status.IsPending() {
		return nil
	}
	if until := last.Info.LastDeployed.Add(abandonedAfter); !isOurs(last) && time.Now().Before(until) {
		return fmt.Errorf("someone else's Helm operation is %s: it is waited for until %s", last.Info.Status, until.UTC().Format(time.RFC3339))
	}
	// An upgrade supersedes the old revision before it marks the new one as deployed.
	if old := o.last(common.StatusSuperseded); old != nil && o.last(common.StatusDeployed) == nil && last.Info.Status != common.StatusPendingInstall {
		old.Info.Status = common.StatusDeployed
		if err := o.helm.Releases.Update(old); err != nil {
			return err
		}
	}
	if err := o.deleteTemporaryHooks(last); err != nil {
		return err
	}
	last.SetStatus(common.StatusFailed, "Interrupted while "+last.Info.Status.String())
	last.Labels[digestLabel] = interrupted
	return o.helm.Releases.Update(last)
}

// deleteTemporaryHooks deletes the hooks that Helm would have deleted after their success. It does not
// expect to find them when it runs them again.
func (o *operation) deleteTemporaryHooks(r *revision) error {
	for _, h := range r.Hooks {
		if h.LastRun.StartedAt.IsZero() || h.Kind == "CustomResourceDefinition" || !slices.Contains(h.DeletePolicies, helmrelease.HookSucceeded) {
			continue
		}
		objects, err := o.helm.KubeClient.Build(strings.NewReader(h.Manifest), false)
		if err != nil {
			return fmt.Errorf("read the hook %s: %w", h.Name, err)
		}
		if _, errs := o.helm.KubeClient.Delete(objects, metav1.DeletePropagationBackground); len(errs) > 0 {
			return fmt.Errorf("delete the hook %s: %w", h.Name, errors.Join(errs...))
		}
		waiter, err := o.helm.KubeClient.GetWaiter(kube.StatusWatcherStrategy)
		if err == nil {
			err = waiter.WaitForDelete(objects, o.timeout)
		}
		if err != nil {
			return fmt.Errorf("delete the hook %s: %w", h.Name, err)
		}
	}
	return nil
}

// deleteLeftovers follows a successful operation, and deletes the objects that only the failed or
// interrupted revisions before it had. Helm compares a new revision only with the last deployed one.
func (o *operation) deleteLeftovers() error {
	last := o.last()
	if last == nil || last.Info.Status != common.StatusFailed || !isOurs(last) {
		return nil
	}
	current, err := o.helm.Releases.Get(o.Name, last.Version+1)
	if err != nil {
		return err
	}
	earlier, err := o.remainingObjects()
	if err == nil {
		earlier, err = o.records.ownedPart(earlier)
	}
	before, beforeErr := o.helm.KubeClient.Build(strings.NewReader(earlier), false)
	after, afterErr := o.helm.KubeClient.Build(strings.NewReader(current.(*revision).Manifest), false)
	if err := errors.Join(err, beforeErr, afterErr); err != nil {
		return fmt.Errorf("find the objects of failed revisions: %w", err)
	}
	_, err = o.helm.KubeClient.Update(before.Difference(after), nil) // Unlike Delete, it obeys helm.sh/resource-policy.
	return err
}

// uninstall deletes the release's objects, and only then its history.
func (o *operation) uninstall(hooks bool) error {
	last := o.last()
	if last == nil {
		return nil
	} else if !isTrusted(last) {
		return fmt.Errorf("revision %d is %s, and is not from this HelmChart: check it with `helm get all`, and run `helm uninstall`", last.Version, last.Info.Status)
	}
	if err := o.prepareUninstall(last, hooks); err != nil {
		return err
	}
	// Helm purges the history even if objects are left or a hook has failed, and then cannot retry.
	storage := o.helm.Releases.Driver
	o.helm.Releases.Driver = undeletable{storage}
	u := action.NewUninstall(o.helm)
	u.Timeout, u.WaitStrategy, u.DeletionPropagation = o.timeout, kube.HookOnlyStrategy, "background"
	if !o.Uninstall { // The install that follows would take over objects that are about to vanish.
		u.WaitStrategy = kube.StatusWatcherStrategy
	}
	response, err := u.Run(o.Name)
	o.helm.Releases.Driver = storage
	if err == nil && strings.Contains(response.Info, "ownership could not be verified") {
		err = errors.New(response.Info)
	}
	if err != nil {
		return fmt.Errorf("uninstall: %w; to give up on its hooks, run `helm uninstall --no-hooks`", err)
	}
	for _, r := range o.history {
		if _, err := o.helm.Releases.Delete(r.Name, r.Version); err != nil {
			return err
		}
	}
	o.history = nil
	return nil
}

type undeletable struct{ driver.Driver }

func (undeletable) Delete(string) (anyrelease.Releaser, error) { return nil, nil }

// prepareUninstall rewrites the last revision, which is all that Helm looks at, to what is left to do.
func (o *operation) prepareUninstall(last *revision, hooks bool) (err error) {
	if !hooks {
		last.Hooks = nil
	}
	if last.Info.Status == common.StatusUninstalling {
		if err := o.deleteTemporaryHooks(last); err != nil {
			return err
		}
		// Once the pre-delete hooks are done, the objects that they need may be gone.
		if !slices.ContainsFunc(last.Hooks, func(h *helmrelease.Hook) bool {
			done := h.LastRun.Phase == helmrelease.HookPhaseSucceeded && !h.LastRun.StartedAt.Before(last.Info.Deleted)
			return slices.Contains(h.Events, helmrelease.HookPreDelete) && !done
		}) {
			for _, h := range last.Hooks {
				h.Events = slices.DeleteFunc(h.Events, func(e helmrelease.HookEvent) bool { return e == helmrelease.HookPreDelete })
			}
		}
	}
	if last.Manifest, err = o.remainingObjects(); err != nil {
		return err
	}
	return o.helm.Releases.Update(last)
}

// remainingObjects returns the manifests of all revisions since the last complete one, since an
// unfinished upgrade leaves objects of both. It omits kinds whose CRDs have been deleted.
func (o *operation) remainingObjects() (string, error) {
	documents := map[string]string{}
	for _, r := range o.history {
		if r.Info.Status == common.StatusDeployed || r.Info.Status == common.StatusSuperseded {
			clear(documents)
		}
		for _, text := range releaseutil.SplitManifests(r.Manifest) {
			var head metav1.TypeMeta
			var name struct {
				Metadata struct{ Namespace, Name string }
			}
			if err := errors.Join(yaml.Unmarshal([]byte(text), &head), yaml.Unmarshal([]byte(text), &name)); err != nil {
				return "", fmt.Errorf("read the manifest of revision %d: %w", r.Version, err)
			}
			kind := head.GroupVersionKind()
			if name.Metadata.Name == "" { // a List, or only comments
				documents[text] = text
			} else if _, err := o.cluster.mapper.RESTMapping(kind.GroupKind(), kind.Version); !meta.IsNoMatchError(err) {
				documents[fmt.Sprint(kind.GroupKind(), name)] = text
			}
		}
	}
	return strings.Join(slices.Sorted(maps.Values(documents)), "\n---\n"), nil
}
