package defaults

import (
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
)

// FlowSchema defaults matchingPrecedence to 1000.
func FlowSchema(s *flowcontrolv1.FlowSchema) { set(&s.Spec.MatchingPrecedence, 1000) }

// PriorityLevelConfiguration sets the defaults of a priority level: 30 shares and 64 queues if it
// is limited.
func PriorityLevelConfiguration(l *flowcontrolv1.PriorityLevelConfiguration) {
	if e := l.Spec.Exempt; e != nil {
		setNew(&e.NominalConcurrencyShares, 0)
		setNew(&e.LendablePercent, 0)
	}
	if limited := l.Spec.Limited; limited != nil {
		setNew(&limited.NominalConcurrencyShares, 30)
		setNew(&limited.LendablePercent, 0)
		if q := limited.LimitResponse.Queuing; q != nil {
			set(&q.HandSize, 8)
			set(&q.Queues, 64)
			set(&q.QueueLengthLimit, 50)
		}
	}
}
