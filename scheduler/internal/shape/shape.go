// Package shape evaluates the functions by which a profile maps utilization to a score.
package shape

import (
	"errors"
	"fmt"

	configv1 "k8s.io/kube-scheduler/config/v1"

	"github.com/xebec-io/xebec/scheduler/framework"
)

// MaxScore is the score in a shape that corresponds to [framework.MaxScore].
const MaxScore = 10

// Check returns an error, which starts with "shape", for points that [Score] cannot use.
func Check(points []configv1.UtilizationShapePoint) error {
	if len(points) == 0 {
		return errors.New("shape needs at least one point")
	}
	for i, p := range points {
		if p.Utilization < 0 || p.Utilization > 100 || i > 0 && p.Utilization <= points[i-1].Utilization {
			return fmt.Errorf("shape[%d]: utilization must be from 0 to 100, in increasing order", i)
		}
		if p.Score < 0 || p.Score > MaxScore {
			return fmt.Errorf("shape[%d]: score must be from 0 to %d", i, MaxScore)
		}
	}
	return nil
}

// Score evaluates the piecewise linear function through points, which is constant before the first
// and after the last.
func Score(points []configv1.UtilizationShapePoint, percent int64) int64 {
	score := func(p configv1.UtilizationShapePoint) int64 { return int64(p.Score) * framework.MaxScore / MaxScore }
	left := points[0]
	for _, right := range points[1:] {
		if percent <= int64(left.Utilization) {
			break
		}
		if percent < int64(right.Utilization) {
			return score(left) + (score(right)-score(left))*(percent-int64(left.Utilization))/int64(right.Utilization-left.Utilization)
		}
		left = right
	}
	return score(left)
}
