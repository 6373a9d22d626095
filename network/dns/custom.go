package dns

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/record"

	"github.com/xebec-io/xebec/internal/wellknown/customdns"
	"github.com/xebec-io/xebec/network/dns/internal/corefile"
)

const (
	// retryRejected is how often a rejected ConfigMap is tried and reported again. An event expires,
	// and the cause may have been the lookup of an upstream's name.
	retryRejected = 5 * time.Minute
	readTimeout   = 10 * time.Second
	maxMessage    = 900 // characters of a mistake, which may quote a whole key
)

var lastGoodFile = filepath.Join(stateDir, "last-good.json")

// custom is the content of the ConfigMap. It is also the format of lastGoodFile.
type custom struct {
	Data       map[string]string
	BinaryData map[string][]byte
	Omit       []string // keys that have a mistake
}

func (c *custom) keys() map[string]string {
	keys := map[string]string{}
	maps.Copy(keys, c.Data)
	for key, value := range c.BinaryData {
		keys[key] = string(value)
	}
	return keys
}

// CheckCustom returns a mistake in the ConfigMap coredns-custom. Those in the options of most plugins
// show only when a server loads them.
func CheckCustom(m *corev1.ConfigMap) error {
	c := custom{Data: m.Data, BinaryData: m.BinaryData}
	usual := Config{Domain: "cluster.local", Port: 53}
	_, err := corefile.Merge(corefile.Input{BuiltIn: usual.Corefile(), Domain: usual.Domain, Keys: c.keys(), Append: checkPlugin})
	return err
}

// customizer keeps a server in line with the ConfigMap.
type customizer struct {
	server *server
	client kubernetes.Interface
	events record.EventRecorder

	settled atomic.Bool // The server has the best configuration that it can get.
	good    *custom     // the last that worked in this pod, or nil
	applied string      // the last resourceVersion that was reported as applied
}

// start starts the server, with the configuration of the pod's previous container if there is one.
func (c *customizer) start() error {
	var saved custom
	if text, err := os.ReadFile(lastGoodFile); err == nil && json.Unmarshal(text, &saved) == nil {
		if err = c.apply(saved); err == nil {
			c.settled.Store(true)
			return nil
		}
		slog.Warn("DNS cannot use its saved configuration", "err", err)
	}
	return c.server.change(func(*settings) {})
}

// sync returns an error only if trying again may help.
func (c *customizer) sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	m, err := c.client.CoreV1().ConfigMaps(customdns.Namespace).Get(ctx, customdns.Name, metav1.GetOptions{})
	switch {
	case apierrors.IsNotFound(err):
		m = &corev1.ConfigMap{}
	case apierrors.IsForbidden(err): // A missing role must not take the cluster's names down.
		c.settled.Store(true)
		return err
	case err != nil:
		return err
	}
	want := custom{Data: m.Data, BinaryData: m.BinaryData}
	mistake := c.apply(want)
	if errors.Is(mistake, errNotSynced) || mistake != nil && m.Name == "" {
		return mistake
	}
	if mistake != nil && c.good == nil {
		if err := c.salvage(want); err != nil {
			return err
		}
	}
	c.settled.Store(true)
	c.report(m, mistake)
	return nil
}

func (c *customizer) apply(want custom) error {
	if err := c.server.change(func(s *settings) { s.custom = &want }); err != nil {
		return err
	}
	c.good = &want
	text, err := json.Marshal(want)
	if err == nil {
		err = writeFile(lastGoodFile, text)
	}
	if err != nil {
		slog.Warn("DNS cannot save its configuration for a restart", "err", err)
	}
	return nil
}

// salvage applies the keys that work, one after another. Otherwise a new pod would lose all stub
// domains to one mistake.
func (c *customizer) salvage(want custom) error {
	want.Omit = corefile.Parts(want.keys())
	for _, key := range want.Omit {
		more := want
		more.Omit = slices.DeleteFunc(slices.Clone(want.Omit), func(k string) bool { return k == key })
		if err := c.apply(more); errors.Is(err, errNotSynced) {
			c.good = nil // The next sync starts over.
			return err
		} else if err == nil {
			want = more
		}
	}
	return c.apply(want)
}

func (c *customizer) report(m *corev1.ConfigMap, mistake error) {
	version := customdns.MessagePrefix(m.ResourceVersion)
	if mistake != nil {
		effect := "The last good configuration stays in use."
		if len(c.good.Omit) > 0 {
			effect = fmt.Sprintf("This pod has no earlier configuration, and serves without %.100s.", strings.Join(c.good.Omit, ", "))
		}
		slog.Warn("DNS rejected the ConfigMap "+customdns.Name, "err", mistake)
		c.events.Eventf(m, corev1.EventTypeWarning, customdns.Rejected, "%sis rejected: %.*s. %s", version, maxMessage, mistake, effect)
	} else if m.Name != "" && m.ResourceVersion != c.applied {
		c.applied = m.ResourceVersion
		c.events.Event(m, corev1.EventTypeNormal, customdns.Applied, version+"is in use.")
	}
}
