package validation

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"
)

// SystemPriorities are the built-in priority classes. Their name prefix "system-" is reserved.
var SystemPriorities = map[string]int32{"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}

// maxUserPriority leaves the higher values for the system classes.
const maxUserPriority = 1_000_000_000

// PriorityClass validates a PriorityClass. Its value is immutable, because it is copied into pods.
func PriorityClass(c, old *schedulingv1.PriorityClass) (errs field.ErrorList) {
	if old != nil {
		if c.Value != old.Value {
			errs = append(errs, field.Forbidden(field.NewPath("value"), "may not be changed in an update."))
		}
		return append(errs, immutable(field.NewPath("preemptionPolicy"), c.PreemptionPolicy, old.PreemptionPolicy)...)
	}
	if strings.HasPrefix(c.Name, "system-") {
		value, known := SystemPriorities[c.Name]
		problem := ""
		switch {
		case !known:
			problem = c.Name + " is not a known system priority class"
		case c.Value != value:
			problem = fmt.Sprintf("value of %v PriorityClass must be %v", c.Name, value)
		case c.GlobalDefault:
			problem = fmt.Sprintf("globalDefault of %v PriorityClass must be false", c.Name)
		}
		if problem != "" {
			errs = append(errs, field.Forbidden(field.NewPath("metadata", "name"), "priority class names with 'system-' prefix are reserved for system use only. error: "+problem))
		}
	} else if c.Value > maxUserPriority {
		errs = append(errs, field.Forbidden(field.NewPath("value"), fmt.Sprintf("maximum allowed value of a user defined priority is %v", maxUserPriority)))
	}
	if p := c.PreemptionPolicy; p != nil {
		errs = append(errs, oneOf(field.NewPath("preemptionPolicy"), *p, corev1.PreemptLowerPriority, corev1.PreemptNever)...)
	}
	return errs
}
