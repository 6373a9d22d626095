package admission

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/sets"
)

// ResourceQuota is the one plugin that is no step: package write charges quotas together with the object.
const ResourceQuota = "ResourceQuota"

// optional are the plugins that are off unless somebody wants them.
var optional = []string{"AlwaysPullImages", "DenyServiceExternalIPs", "ExtendedResourceToleration", "LimitPodHardAntiAffinityTopology"}

// absent are the plugins that only Kubernetes has. To switch one off is no mistake.
var absent = []string{
	"AlwaysAdmit", "AlwaysDeny", "EventRateLimit", "ImagePolicyWebhook", "NamespaceAutoProvision", "NamespaceExists",
	"OwnerReferencesPermissionEnforcement", "PodGroupProtection", "PodNodeSelector", "PodTolerationRestriction",
}

// Plugins says which plugins are on. The zero value has those that Kubernetes has by default, and NodeRestriction.
type Plugins struct{ enabled, disabled []string }

// Choose returns the default with some plugins more and some less.
func Choose(enable, disable []string) (Plugins, error) {
	on, off := Plugins{}.Names()
	known := slices.Concat(on, off)
	for _, name := range slices.Concat(enable, disable) {
		switch wanted := slices.Contains(enable, name); {
		case wanted && slices.Contains(disable, name):
			return Plugins{}, fmt.Errorf("admission plugin %s is both enabled and disabled", name)
		case !slices.Contains(known, name) && (wanted || !slices.Contains(absent, name)):
			return Plugins{}, fmt.Errorf("there is no admission plugin %s; there are %s", name, strings.Join(known, ", "))
		}
	}
	return Plugins{enable, disable}, nil
}

// On reports whether a plugin is on.
func (p Plugins) On(name string) bool {
	return !slices.Contains(p.disabled, name) && (!slices.Contains(optional, name) || slices.Contains(p.enabled, name))
}

// Names lists all plugins, sorted.
func (p Plugins) Names() (on, off []string) {
	names := sets.New(ResourceQuota)
	for _, s := range slices.Concat(steps, actions, wishes, checks) {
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
