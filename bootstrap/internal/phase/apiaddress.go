//go:build linux && !client

package phase

import (
	"context"
	"net/netip"

	"github.com/xebec-io/xebec/internal/wait"
)

// ReachAPIAddress wait until the API responds at its floating address, if there is one. The CA's
// certificate is in certDir.
func ReachAPIAddress(a netip.Addr, certDir string) []Phase {
	if !a.IsValid() {
		return nil
	}
	return []Phase{{Name: "reach the API's address", Run: func(ctx context.Context) error {
		k, _, err := Client(APIAddress(a), certDir, "")
		if err != nil {
			return err
		}
		return wait.Until(ctx, ReadyTimeout, func(ctx context.Context) error {
			return k.RESTClient().Get().AbsPath("/readyz").MaxRetries(0).Do(ctx).Error()
		})
	}}}
}
