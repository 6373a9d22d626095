package admission

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/sets"
)

// ResourceQuota is the only plugin that is not implemented here: package write charges quota in the
// same transaction as the object.
const ResourceQuota = "ResourceQuota"

// optional lists the plugins that are disabled by default.
var optional = []string{"AlwaysPullImages", "DenyServiceExternalIPs", "ExtendedResourceToleration", "LimitPodHardAntiAffinityTopology"}

// unimplemented lists the Kubernetes plugins that Xebec lacks. Disabling one is not an error.
var unimplemented = []string{
	"AlwaysAdmit", "AlwaysDeny", "EventRateLimit", "ImagePolicyWebhook", "NamespaceAutoProvision", "NamespaceExists",
	"OwnerReferencesPermissionEnforcement", "PodGroupProtection", "PodNodeSelector", "PodTolerationRestriction",
}

// Plugins is the set of enabled admission plugins. The zero value has the defaults of Kubernetes
// and NodeRestriction.
type Plugins struct {
	enabled, disabled []string
	podSecurity       *podSecurityConfig // nil: unrestricted
}

// NewPlugins returns the default set with the given plugins enabled and disabled.
func NewPlugins(enable, disable []string) (Plugins, error) {
	on, off := Plugins{}.Names()
	known := slices.Concat(on, off)
	for _, name := range slices.Concat(enable, disable) {
		switch wanted := slices.Contains(enable, name); {
		case wanted && slices.Contains(disable, name):
			return Plugins{}, fmt.Errorf("admission plugin %s is both enabled and disabled", name)
		case !slices.Contains(known, name) && (wanted || !slices.Contains(unimplemented, name)):
			return Plugins{}, fmt.Errorf("unknown admission plugin %s; known plugins: %s", name, strings.Join(known, ", "))
		}
	}
	return Plugins{enabled: enable, disabled: disable}, nil
}

// On reports whether a plugin is enabled.
func (p Plugins) On(name string) bool {
	return !slices.Contains(p.disabled, name) && (!slices.Contains(optional, name) || slices.Contains(p.enabled, name))
}

// Names returns the sorted names of the enabled and the disabled plugins.
func (p Plugins) Names() (on, off []string) {
	names := sets.New(ResourceQuota)
	for _, s := range slices.Concat(mutators, subresourceMutators, dynamicMutators, validators) {
		names.Insert(s.plugin)
	}
	for _, name := range sets.List(names.Delete("")) {
		if p.On(name) {
			on = append(on, name)
		} else {
			off = append(off, name)
		}
	}
	return on, off
}
