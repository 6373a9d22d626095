package rotation

import (
	"context"
	"fmt"

	"github.com/xebec-io/xebec/internal/apis/clusterapi"
)

// callNodes posts to a route of every node. summary has verbs for the successes and the total.
func (r *run) callNodes(ctx context.Context, path, summary string) error {
	total, failed, err := clusterapi.PostToNodes(ctx, r.cluster.Client, path, nil, nil)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.progress, summary+"\n", total-len(failed), total)
	if len(failed) > 0 {
		return fmt.Errorf("these nodes did not take part:\n%s", failed)
	}
	return nil
}
