package release

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"time"

	"helm.sh/helm/v4/pkg/action"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/kube"
	"helm.sh/helm/v4/pkg/release/common"
	helmrelease "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage/driver"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
)

const (
	maxHistory = 10 // as with the helm command
	crdTimeout = time.Minute
)

type revision = helmrelease.Release

type operation struct {
	Request
	helm    *action.Configuration
	cluster *cluster
	records *records
	timeout time.Duration
	// history is in ascending order.
	history []*revision
}

func init() {
	kube.ManagedFieldsManager = "helm" // Otherwise, the helm command would conflict with us.
}

// Run carries a request out.
func Run(ctx context.Context, api *rest.Config, r Request, log *slog.Logger) error {
	client, err := discovery.NewDiscoveryClientForConfig(api)
	if err != nil {
		return err
	}
	cached := memory.NewMemCacheClient(client)
	o := &operation{
		Request: r, helm: action.NewConfiguration(action.ConfigurationSetLogger(log.Handler())),
		cluster: &cluster{api, r.Namespace, cached, restmapper.NewDeferredDiscoveryRESTMapper(cached)},
		timeout: cmp.Or(r.Spec.Timeout.Duration, helmapi.DefaultTimeout),
	}
	if err := o.helm.Init(o.cluster, r.Namespace, r.Spec.Driver); err != nil {
		return err
	}
	o.helm.Releases.MaxHistory = maxHistory
	o.records = &records{
		Driver: o.helm.Releases.Driver, client: o.helm.KubeClient, name: r.Name, namespace: r.Namespace,
		stored: map[*revision]revision{}, owned: map[string]bool{},
	}
	o.helm.Releases.Driver = o.records
	if err := o.readHistory(); err != nil {
		return err
	} else if err := o.recover(); err != nil {
		return err
	} else if r.Uninstall {
		return o.uninstall(true)
	}
	return o.deploy(ctx)
}

func (o *operation) readHistory() error {
	stored, err := o.helm.Releases.History(o.Name)
	if err != nil && !errors.Is(err, driver.ErrReleaseNotFound) {
		return fmt.Errorf("read the release: %w", err)
	}
	for _, s := range stored {
		o.history = append(o.history, s.(*revision))
	}
	slices.SortFunc(o.history, func(a, b *revision) int { return a.Version - b.Version })
	return nil
}

// last returns the newest revision that has one of the statuses, or any status if none is given.
func (o *operation) last(statuses ...common.Status) *revision {
	for _, r := range slices.Backward(o.history) {
		if len(statuses) == 0 || slices.Contains(statuses, r.Info.Status) {
			return r
		}
	}
	return nil
}

func (o *operation) labels(version int) map[string]string {
	return map[string]string{digestLabel: o.Digest(), helmapi.OwnerLabel: o.Owner, revisionLabel: strconv.Itoa(version)}
}

func (o *operation) nextLabels() map[string]string {
	if last := o.last(); last != nil {
		return o.labels(last.Version + 1)
	}
	return o.labels(1)
}

func (o *operation) deploy(ctx context.Context) error {
	values, err := o.values()
	if err != nil {
		return err
	}
	last := o.last()
	failed := last != nil && last.Info.Status == common.StatusFailed && last.Labels[digestLabel] != interrupted
	if failed && o.Spec.FailurePolicy == helmapi.Abort && last.Labels[digestLabel] == o.Digest() {
		return fmt.Errorf("%s; failurePolicy is abort, so change the chart or its values, or run `helm rollback`", last.Info.Description)
	}
	if o.isDeployedByK3s(values) {
		maps.Copy(last.Labels, o.labels(last.Version))
		return o.helm.Releases.Update(last)
	}
	archive, err := o.archive(ctx) // before anything is uninstalled
	if err != nil {
		return err
	}
	c, err := load(archive)
	if err != nil {
		return err
	}
	// Only a first install is cleared away, and only our own, whose objects nobody else has made.
	firstFailed := failed && o.last(common.StatusDeployed, common.StatusSuperseded) == nil && isOurs(last)
	switch {
	case last != nil && last.Info.Status == common.StatusUninstalling:
		err = o.uninstall(true)
	case firstFailed && cmp.Or(o.Spec.FailurePolicy, helmapi.Reinstall) == helmapi.Reinstall && !o.Spec.TakeOwnership:
		err = o.uninstall(false)
	}
	if err != nil {
		return err
	} else if err := o.createCRDs(archive, values); err != nil {
		return err
	}
	if last := o.last(); last == nil || last.Info.Status == common.StatusUninstalled || o.last(common.StatusDeployed, common.StatusSuperseded) == nil && isOurs(last) {
		err = o.install(ctx, c, values)
	} else {
		err = o.upgrade(ctx, c, values)
	}
	if err != nil {
		return err
	}
	return o.deleteLeftovers()
}

// isDeployedByK3s reports whether the release is what k3s has made of this very HelmChart. It is then
// taken over as it is, without hooks and without a newer version. By handing it over, the administrator
// trusts the revision as k3s did.
func (o *operation) isDeployedByK3s(values map[string]any) bool {
	last := o.last()
	if !o.FromK3s || last == nil || last.Info.Status != common.StatusDeployed || slices.ContainsFunc(o.history, isTrusted) || last.Chart == nil || last.Chart.Metadata == nil {
		return false
	}
	want, _ := json.Marshal(values) // Both were decoded from YAML or JSON.
	have, _ := json.Marshal(last.Config)
	sameValues := bytes.Equal(want, have) || len(values)+len(last.Config) == 0
	return sameValues && (o.Spec.Version == "" || chartutil.IsCompatibleRange(o.Spec.Version, last.Chart.Metadata.Version))
}

// createCRDs creates the missing CRDs of the folder crds, also before an upgrade. Like Helm, it never
// changes one that exists.
func (o *operation) createCRDs(archive []byte, values map[string]any) error {
	// This needs a chart of its own: Helm drops disabled dependencies in place, and only once.
	c, err := load(archive)
	if err == nil {
		err = chartutil.ProcessDependencies(c, values)
	}
	if err != nil {
		return err
	}
	var crds kube.ResourceList
	for _, file := range c.CRDObjects() {
		objects, err := o.helm.KubeClient.Build(bytes.NewReader(file.File.Data), false)
		if err != nil {
			return fmt.Errorf("read %s: %w", file.Filename, err)
		}
		crds = append(crds, objects...)
	}
	for _, crd := range crds {
		if _, err := o.helm.KubeClient.Create(kube.ResourceList{crd}, kube.ClientCreateOptionServerSideApply(false, false)); err != nil && !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("create the CRD %s: %w", crd.Name, err)
		}
	}
	if len(crds) == 0 {
		return nil
	}
	waiter, err := o.helm.KubeClient.GetWaiter(kube.StatusWatcherStrategy)
	if err == nil {
		err = waiter.Wait(crds, crdTimeout)
	}
	o.cluster.mapper.Reset()
	return err
}

func (o *operation) install(ctx context.Context, c *chart.Chart, values map[string]any) error {
	i := action.NewInstall(o.helm)
	i.ReleaseName, i.Namespace, i.CreateNamespace, i.Labels = o.Name, o.Namespace, o.Spec.CreateNamespace, o.nextLabels()
	i.Timeout, i.WaitStrategy, i.SkipCRDs, i.Replace, i.TakeOwnership = o.timeout, kube.HookOnlyStrategy, true, true, o.Spec.TakeOwnership
	i.ServerSideApply = o.Spec.ServerSide != "false"
	i.ForceConflicts = i.ServerSideApply && o.forceConflicts()
	_, err := i.RunWithContext(ctx, c, values)
	return err
}

func (o *operation) upgrade(ctx context.Context, c *chart.Chart, values map[string]any) error {
	u := action.NewUpgrade(o.helm)
	u.Namespace, u.Labels, u.MaxHistory, u.ResetValues = o.Namespace, o.nextLabels(), maxHistory, true
	u.Timeout, u.WaitStrategy, u.TakeOwnership = o.timeout, kube.HookOnlyStrategy, o.Spec.TakeOwnership
	u.ServerSideApply = cmp.Or(o.Spec.ServerSide, "auto")
	serverSide := u.ServerSideApply == "true" || u.ServerSideApply == "auto" && o.last().ApplyMethod == string(helmrelease.ApplyMethodServerSideApply)
	u.ForceConflicts = serverSide && o.forceConflicts()
	_, err := u.RunWithContext(ctx, o.Name, c, values)
	return err
}

func (o *operation) forceConflicts() bool {
	return o.Spec.ForceConflicts != nil && *o.Spec.ForceConflicts
}

// cluster gives Helm its clients without a kubeconfig or a cache on disk.
type cluster struct {
	api       *rest.Config
	namespace string
	discovery discovery.CachedDiscoveryInterface
	mapper    *restmapper.DeferredDiscoveryRESTMapper
}

func (c *cluster) ToRESTConfig() (*rest.Config, error)    { return rest.CopyConfig(c.api), nil }
func (c *cluster) ToRESTMapper() (meta.RESTMapper, error) { return c.mapper, nil }

func (c *cluster) ToDiscoveryClient() (discovery.CachedDiscoveryInterface, error) {
	return c.discovery, nil
}

func (c *cluster) ToRawKubeConfigLoader() clientcmd.ClientConfig {
	return clientcmd.NewDefaultClientConfig(clientcmdapi.Config{}, &clientcmd.ConfigOverrides{Context: clientcmdapi.Context{Namespace: c.namespace}})
}
