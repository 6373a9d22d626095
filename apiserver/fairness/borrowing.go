package fairness

import (
	"math"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
)

// priorityLevel is a priority level with its concurrency limits.
type priorityLevel struct {
	*level
	*retryAfter
	spec *flowcontrolv1.PriorityLevelConfiguration

	// nominal is the limit in seats by the level's shares. least and most are the limits after
	// lending and after borrowing as much as allowed.
	nominal, least, most int
	widest               int     // maximum seats per request
	smoothed             float64 // smoothed demand over the last minutes
	current              int     // the current limit in seats
}

// sharesOf returns the settings that exempt and limited priority levels have in common.
func sharesOf(l *flowcontrolv1.PriorityLevelConfiguration) (shares, lendable int32, borrowing *int32) {
	value := func(p *int32) int32 {
		if p == nil {
			return 0
		}
		return *p
	}
	if e := l.Spec.Exempt; e != nil {
		return value(e.NominalConcurrencyShares), value(e.LendablePercent), nil
	}
	if limited := l.Spec.Limited; limited != nil {
		return value(limited.NominalConcurrencyShares), value(limited.LendablePercent), limited.BorrowingLimitPercent
	}
	return 0, 0, nil
}

// divide computes each level's nominal limit from its shares, and its bounds for borrowing.
func divide(seats int, members []*priorityLevel) {
	sum := 0.0
	for _, m := range members {
		shares, _, _ := sharesOf(m.spec)
		sum += float64(shares)
	}
	for _, m := range members {
		shares, lendable, borrowing := sharesOf(m.spec)
		m.nominal = int(math.Ceil(float64(seats) * float64(shares) / max(sum, 1)))
		lends := int(math.Round(float64(m.nominal) * float64(lendable) / 100))
		borrows := seats
		if borrowing != nil {
			borrows = int(math.Round(float64(m.nominal) * float64(*borrowing) / 100))
		}
		m.least, m.most = m.nominal-lends, m.nominal+borrows
		if m.current == 0 {
			m.current = m.nominal - lends/2
		}
		m.widest = maxWidth
		if limited := m.spec.Spec.Limited; limited != nil && limited.LimitResponse.Queuing != nil {
			m.widest = max(1, min(maxWidth, int(math.Ceil(float64(m.nominal)*.15)), m.nominal/int(limited.LimitResponse.Queuing.HandSize)))
		}
	}
}

// The same constants as in Kubernetes.
const (
	maxWidth    = 10   // maximum seats per request
	smoothing   = .977 // a half-life of five minutes
	borrowEvery = 10 * time.Second
)

// borrow moves seats from underused levels to busy ones, within each level's lending and borrowing
// limits.
func borrow(now time.Time, members []*priorityLevel) {
	left, least, lower := 0, 0, 0
	var limited []*allocation
	for _, m := range members {
		left += m.nominal
		d := m.measure(now)
		m.smoothed = max(d.envelope(), smoothing*m.smoothed+(1-smoothing)*d.envelope())
		high := int(math.Round(d.high))
		if m.exempt {
			m.current = max(m.least, high)
			continue
		}
		w := &allocation{priorityLevel: m, lower: max(m.least, min(m.nominal, high))}
		w.target = max(float64(w.lower), m.smoothed, .001)
		limited = append(limited, w)
		least += m.least
		lower += w.lower
	}
	for _, m := range members {
		if m.exempt {
			left -= m.current
		}
	}
	switch {
	case left <= least:
		for _, w := range limited {
			w.current = w.least
		}
	case left <= lower:
		part := float64(left-least) / float64(lower-least)
		for _, w := range limited {
			w.current = w.least + int(math.Round(float64(w.lower-w.least)*part))
		}
	default:
		factor := balance(float64(left), limited)
		for _, w := range limited {
			w.current = int(math.Round(w.at(factor)))
		}
	}
	for _, m := range members {
		m.current = max(m.current, min(m.nominal, 1)) // without a seat it could never show demand
		m.resize(now, m.current)
	}
}

// allocation holds the lower bound and the target of a limited level during borrowing.
type allocation struct {
	*priorityLevel
	lower  int // the minimum that it gets
	target float64
}

// at returns the level's seats if every level gets factor times its target, within its bounds.
func (w *allocation) at(factor float64) float64 {
	return max(float64(w.lower), min(float64(w.most), factor*w.target))
}

// balance returns the factor at which all seats are allocated.
func balance(seats float64, allocations []*allocation) float64 {
	low, high := 0.0, seats/.001
	for range 100 { // bisection, far more precise than one seat
		middle := (low + high) / 2
		sum := 0.0
		for _, w := range allocations {
			sum += w.at(middle)
		}
		if sum < seats {
			low = middle
		} else {
			high = middle
		}
	}
	return high
}
