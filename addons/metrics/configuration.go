package metrics

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/xebec-io/xebec/addons/metrics/internal/rules"
	"github.com/xebec-io/xebec/addons/metrics/internal/settings"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/kube/informer"
	"github.com/xebec-io/xebec/internal/wait"
)

// rulesSelector finds the ConfigMaps whose values are rule files.
const rulesSelector = "metrics.xebec.io/rules=true"

// configuration applies the settings and the rules whenever they change.
type configuration struct {
	*addon
	own       informers.SharedInformerFactory // has only the objects with the add-on's name
	ruleFiles corelisters.ConfigMapLister
	changed   chan struct{}
}

func (a *addon) watchConfiguration(ctx context.Context, all informers.SharedInformerFactory) (*configuration, error) {
	ruleFiles := all.InformerFor(&corev1.ConfigMap{}, func(k kubernetes.Interface, _ time.Duration) cache.SharedIndexInformer {
		return coreinformers.NewFilteredConfigMapInformer(k, "", 0, cache.Indexers{}, func(o *metav1.ListOptions) { o.LabelSelector = rulesSelector })
	})
	c := &configuration{
		addon: a, ruleFiles: corelisters.NewConfigMapLister(ruleFiles.GetIndexer()), changed: make(chan struct{}, 1),
		own: informers.NewSharedInformerFactoryWithOptions(a.client, 0, informers.WithNamespace(a.Namespace),
			informers.WithTweakListOptions(func(o *metav1.ListOptions) { o.FieldSelector = "metadata.name=" + name })),
	}
	c.own.Core().V1().Secrets().Informer()
	for _, i := range []cache.SharedInformer{ruleFiles, c.own.Core().V1().ConfigMaps().Informer()} {
		_, err := informer.Watch(ctx, i, func(_, _ *corev1.ConfigMap) {
			select {
			case c.changed <- struct{}{}:
			default:
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *configuration) run(ctx context.Context) error {
	component.Loop{Name: "settings and rules", Logger: c.Logger, Changed: c.changed, Sync: func(ctx context.Context) error {
		if c.readSettings() {
			c.applySettings()
		}
		s := c.settings.Load()
		c.rules.Update(rules.Options{Interval: s.Scrape.Interval, Disabled: s.DisabledAlerts, ExternalLabels: s.ExternalLabels}, c.files())
		wait.For(ctx, time.Second) // bounds how often users can make it parse all rules
		return nil
	}}.Run(ctx)
	return nil
}

// readSettings parses the ConfigMap if it has changed, and reports whether it has.
func (c *configuration) readSettings() bool {
	m, err := c.own.Core().V1().ConfigMaps().Lister().ConfigMaps(c.Namespace).Get(name)
	if err != nil {
		// The default retention could delete a longer history, so a missing ConfigMap changes nothing.
		c.Logger.Warn("the metrics add-on has no settings: create its ConfigMap again", "namespace", c.Namespace, "name", name)
		c.metrics.invalidSettings.Set(1)
		if c.source.Load() != nil {
			return false
		}
		s, _ := settings.Parse(nil, nil) // The defaults are valid.
		s.History.Retention, s.History.RetentionBytes = 0, 0
		c.settings.Store(&s)
		c.source.Store(&corev1.ConfigMap{})
		return true
	}
	if old := c.source.Load(); old != nil && old.ResourceVersion == m.ResourceVersion {
		return false
	}
	secrets := c.own.Core().V1().Secrets().Lister().Secrets(c.Namespace)
	s, errs := settings.Parse(m.Data, func(key string) (string, error) {
		if secret, err := secrets.Get(name); err == nil && secret.Data[key] != nil {
			return strings.TrimSpace(string(secret.Data[key])), nil
		}
		return "", fmt.Errorf("the Secret %s/%s has no key %q", c.Namespace, name, key)
	})
	for _, err := range errs {
		c.warn(m, "InvalidSetting", err)
	}
	c.metrics.invalidSettings.Set(float64(len(errs)))
	c.settings.Store(&s)
	c.source.Store(m)
	return true
}

func (c *configuration) applySettings() {
	s := c.settings.Load()
	c.engine.SetOptions(s.Query)
	c.scraper.SetOptions(s.Scrape)
	if err := c.db.SetLimits(s.History); err != nil {
		c.warn(c.source.Load(), "InvalidSetting", err)
	}
}

// files returns the defaults and then the users' rule files, the oldest first: when a namespace has
// too many rules, the newest are left out.
func (c *configuration) files() []rules.File {
	files := []rules.File{{Name: "defaults", Text: rules.Defaults, Warn: func(err error) { c.Logger.Error("a default rule failed", "err", err) }}}
	list, _ := c.ruleFiles.List(labels.Everything())
	slices.SortFunc(list, func(a, b *corev1.ConfigMap) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	for _, m := range list {
		for _, key := range slices.Sorted(maps.Keys(m.Data)) {
			files = append(files, rules.File{
				Name: m.Namespace + "/" + m.Name + "/" + key, Text: m.Data[key], Namespace: m.Namespace, Confined: m.Namespace != c.Namespace,
				Warn: func(err error) { c.warn(m, "RuleFailed", fmt.Errorf("%s: %w", key, err)) },
			})
		}
	}
	return files
}

// warn tells the owner of a ConfigMap of a problem.
func (a *addon) warn(m *corev1.ConfigMap, reason string, err error) {
	a.Logger.Warn("a ConfigMap has a problem", "namespace", m.Namespace, "name", m.Name, "err", err)
	a.events.Eventf(m, corev1.EventTypeWarning, reason, "%.1000s", err)
}
