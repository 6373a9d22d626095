package helmapi

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"
)

const maxReleaseName = 53 // Helm's

// Refusal is the reason why a field cannot be carried out.
type Refusal struct {
	// Field is a path such as spec.chart.
	Field string
	// Reason includes the remedy.
	Reason string
}

func (r Refusal) Error() string { return r.Field + ": " + r.Reason }

// Check returns what Xebec refuses in a HelmChart or HelmChartConfig. It does not look at the
// object's controller: see Manager.
func Check(o *unstructured.Unstructured) []Refusal {
	_, refusals := Decode(o)
	return refusals
}

// Decode is Check, and also returns the spec.
func Decode(o *unstructured.Unstructured) (s Spec, refusals []Refusal) {
	refuse := func(field, reason string) { refusals = append(refusals, Refusal{field, reason}) }
	isChart, known := o.GetKind() == ChartKind, Fields()
	spec, _ := o.Object["spec"].(object)
	for _, name := range slices.Sorted(maps.Keys(spec)) {
		i := slices.IndexFunc(known, func(f Field) bool { return f.Name == name && (isChart || f.InConfig) })
		if i < 0 {
			refuse("spec."+name, "Xebec does not know this field: remove it")
			continue
		}
		raw, _ := json.Marshal(object{name: spec[name]}) // It was decoded from JSON.
		allowed, _ := known[i].schema["enum"].([]any)
		if err := json.Unmarshal(raw, &s); err != nil {
			refuse("spec."+name, fmt.Sprintf("it must be a valid %s: %v", known[i].schema["type"], err))
		} else if allowed != nil && spec[name] != nil && spec[name] != "" && !slices.Contains(allowed, spec[name]) {
			refuse("spec."+name, fmt.Sprintf("it must be one of %q", allowed))
		}
	}
	if yaml.Unmarshal([]byte(s.ValuesContent), new(object)) != nil {
		refuse("spec.valuesContent", "it is not a YAML mapping: check its indentation and quotes")
	}
	if len(s.Values) > 0 && json.Unmarshal(s.Values, new(object)) != nil {
		refuse("spec.values", "it must be a mapping; text belongs in valuesContent")
	}
	if slices.ContainsFunc(s.ValuesSecrets, func(v ValuesSecret) bool { return v.Name == "" || len(v.Keys) == 0 }) {
		refuse("spec.valuesSecrets", "each entry needs the name of a Secret, and the keys that hold values")
	}
	if !isChart {
		return s, refusals
	}
	if name := o.GetName(); len(name) > maxReleaseName || len(validation.IsDNS1123Subdomain(name)) > 0 {
		refuse("metadata.name", fmt.Sprintf("it names the release, so it must have at most %d lower-case letters, digits, dots and dashes", maxReleaseName))
	}
	if s.TargetNamespace != "" && len(validation.IsDNS1123Label(s.TargetNamespace)) > 0 {
		refuse("spec.targetNamespace", "a namespace has at most 63 lower-case letters, digits and dashes")
	}
	if s.HelmVersion != "" && s.HelmVersion != "v3" {
		refuse("spec.helmVersion", "only releases in the format of v3 are supported: remove the field")
	}
	if s.BackOffLimit != nil && *s.BackOffLimit < 0 {
		refuse("spec.backOffLimit", "it must not be negative")
	}
	if s.Timeout.Duration < 0 || s.Timeout.Duration > MaxTimeout {
		refuse("spec.timeout", fmt.Sprintf("it must be between 0 and %s", MaxTimeout))
	}
	if field, reason := s.checkSource(); reason != "" {
		refuse("spec."+field, reason)
	}
	return s, refusals
}

// checkSource admits only charts that come from the object itself or over the network.
func (s Spec) checkSource() (field, reason string) {
	switch {
	case s.ChartContent != "":
		if _, err := s.Archive(); err != nil {
			return "chartContent", "it is not base64: use the output of `base64 CHART.tgz`"
		}
	case s.Chart == "":
		return "chart", "it is missing: name a chart, or set chartContent"
	case strings.Contains(s.Chart, "%{KUBERNETES_API}%"):
		return "chart", "only a k3s server has this chart: name the chart's own repository, or put its archive into chartContent"
	case hasScheme(s.Chart, "https", "http", "oci"): // The repository is not needed then.
	case s.Repo == "" || strings.Contains(s.Chart, "://"):
		return "chart", "it must be an https://, http:// or oci:// URL, or a name together with repo; a master's files are not read"
	case hasScheme(s.Repo, "oci"):
		return "repo", "a registry has no index: remove the field, and set chart to oci://HOST/PATH/NAME"
	case !hasScheme(s.Repo, "https", "http"):
		return "repo", "it must be an https:// or http:// URL"
	}
	return "", ""
}

// Archive returns the decoded ChartContent.
func (s Spec) Archive() ([]byte, error) {
	return base64.StdEncoding.DecodeString(strings.Join(strings.Fields(s.ChartContent), ""))
}

func hasScheme(text string, schemes ...string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && slices.Contains(schemes, u.Scheme)
}
