package plugins

import (
	"errors"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// resourceClaims keeps pods with resource claims pending, so that none starts without its devices.
var resourceClaims = framework.Plugin{
	Name: "DynamicResources",
	PreFilter: func(pod *framework.Pod, _ *framework.Snapshot) ([]string, error) {
		if len(pod.Spec.ResourceClaims) > 0 {
			return nil, errors.New("this scheduler does not allocate devices for spec.resourceClaims")
		}
		return nil, nil
	},
}
