package diagnose

import (
	"encoding/json"
	"regexp"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Nothing declares whether a condition should be true, so that is told from the end of its type.
var (
	badIfTrue  = regexp.MustCompile(`(Degraded|Failed|Failing|Failure|Error|Stalled|Denied|Problem|Unhealthy|Unavailable|Invalid|Deadlock|ReadonlyFilesystem|ResizePending|Not[A-Z]\w+)$`)
	badIfFalse = regexp.MustCompile(`(Ready|Available|Healthy|Synced|Reconciled|Succeeded|Established|Accepted|Programmed|ResolvedRefs|Valid)$`)
	neutral    = regexp.MustCompile(`^Not?([A-Z]\w*)?(Degraded|Fail|Error|Problem)|^(Update|Upgrade)s?Available$|^FileSystemResizePending$`)
)

// anyStatus has the fields by which objects of any kind commonly report their state.
type anyStatus struct {
	Conditions     []anyCondition
	Phase, Message string
	Health         struct{ Status string }
}

// anyCondition has the time as text, because one in another format would end the decoding.
type anyCondition struct {
	Type, Status, Reason, Message, LastTransitionTime string
}

func statusOf(o object) anyStatus {
	var whole struct{ Status anyStatus }
	text, _ := json.Marshal(o)
	_ = json.Unmarshal(text, &whole) // A field of another type stays empty.
	return whole.Status
}

// since returns the zero time if it is not known.
func (c anyCondition) since() (t metav1.Time) {
	_ = t.UnmarshalQueryParameter(c.LastTransitionTime)
	return t
}

func (c anyCondition) failing() bool {
	switch {
	case neutral.MatchString(c.Type):
		return false
	case badIfTrue.MatchString(c.Type):
		return c.Status == string(metav1.ConditionTrue)
	}
	return badIfFalse.MatchString(c.Type) && c.Status == string(metav1.ConditionFalse)
}
