// Package release installs, upgrades and uninstalls one Helm release, with Helm's SDK.
//
// [Run] takes the release from whatever state it is in to the one that a [Request] asks for, so it
// can be killed anywhere and called again. Hooks therefore run at least once. The revisions that it
// writes have labels, from which a caller can tell without Helm that nothing is left to do.
//
// It reads and writes no files, and runs no plugins or post-renderers. Helm's calls cannot all be
// cancelled, so the caller runs it in a process that it can kill.
package release

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/strvals"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/xebec-io/xebec/internal/apis/helmapi"
)

// The labels of a revision, beside helmapi.OwnerLabel. The helm command copies them to the revisions
// that it makes.
const (
	// digestLabel has Request.Digest.
	digestLabel = "xebec.io/digest"
	// revisionLabel has the revision's own number, and so tells our revisions from such copies.
	revisionLabel = "xebec.io/revision"
)

// Request is a HelmChart with all that it refers to.
type Request struct {
	Name, Namespace string
	// Owner is the namespace of the HelmChart.
	Owner string
	// Spec has the HelmChartConfig's settings merged in. Its values are in Layers.
	Spec helmapi.Spec
	// Layers are values, of which later ones override earlier ones.
	Layers []Layer
	// CAs are PEM certificates. Auth is the data of the authSecret.
	CAs          string
	Auth         map[string][]byte
	DockerConfig []byte

	Uninstall bool
	// FromK3s means that k3s has installed this HelmChart, and that Xebec has not yet deployed it.
	FromK3s bool
}

// Layer is a YAML document of values.
type Layer struct {
	Origin, Text string
	// Untracked layers are not part of the digest.
	Untracked bool
}

// Digest identifies what is to be deployed. It is stored in releases: a change to how it is computed
// would upgrade them all.
func (r Request) Digest() string {
	parts := []any{r.Spec.Chart, r.Spec.Repo, r.Spec.Version, r.Spec.ChartContent, r.Spec.Set}
	for _, l := range r.Layers {
		if !l.Untracked {
			parts = append(parts, l.Text)
		}
	}
	text, _ := json.Marshal(parts) // strings and numbers
	return fmt.Sprintf("%.20x", sha256.Sum256(text))
}

// IsDeployedAs reports whether a revision with these labels is the successful result of the request.
func (r Request) IsDeployedAs(labels map[string]string) bool {
	return labels["status"] == "deployed" && labels[digestLabel] == r.Digest() && labels[helmapi.OwnerLabel] == r.Owner && labels[revisionLabel] == labels["version"]
}

// escapedOrComma matches a comma, which would end a value of `--set`, and the escapes to leave alone.
const escapedOrComma = `(?s)\\.|,`

// values merges the layers, and then Set.
func (r Request) values() (map[string]any, error) {
	values := map[string]any{}
	for _, l := range r.Layers {
		layer, err := loader.LoadValues(strings.NewReader(l.Text))
		if err != nil { // It might quote a password.
			return nil, fmt.Errorf("%s is not a YAML mapping: check its indentation and quotes", l.Origin)
		}
		values = loader.MergeMaps(values, layer)
	}
	for _, key := range slices.Sorted(maps.Keys(r.Spec.Set)) {
		value, parse := r.Spec.Set[key], strvals.ParseIntoString
		if value.Type == intstr.Int || slices.Contains([]string{"true", "false", "null"}, strings.ToLower(value.StrVal)) {
			parse = strvals.ParseInto
		}
		text := regexp.MustCompile(escapedOrComma).ReplaceAllStringFunc(value.String(), func(match string) string { return `\` + strings.TrimPrefix(match, `\`) })
		if err := parse(key+"="+text, values); err != nil {
			return nil, fmt.Errorf("spec.set: %s: %w", key, err)
		}
	}
	return values, nil
}
