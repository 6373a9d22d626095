package node

import (
	"context"
	"encoding/json"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/bootstrap/internal/beacon"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/disk"
	"github.com/xebec-io/xebec/internal/wait"
)

// The masters that a node has learned are kept on disk: those in its settings may all be replaced.
func (c Config) mastersFile() string { return filepath.Join(c.DataDir, "masters") }

// knownMasters returns the configured masters and those last learned.
func (c Config) knownMasters() []string {
	return slices.Compact(slices.Sorted(slices.Values(append(c.learnedMasters(), c.Masters...))))
}

func (c Config) learnedMasters() []string {
	text, _ := os.ReadFile(c.mastersFile()) // A new node has none.
	return strings.Fields(string(text))
}

func (c Config) rememberMasters(masters []string) error {
	text := strings.Join(slices.Sorted(slices.Values(masters)), "\n") + "\n"
	if old, _ := os.ReadFile(c.mastersFile()); len(masters) == 0 || string(old) == text {
		return nil
	}
	return disk.ReplaceFile(c.mastersFile(), []byte(text), 0o644)
}

func (n *node) followMasters(ctx context.Context) error {
	return client.FollowMasters(ctx, n.asProxy, func(masters []string) {
		if err := n.setMasters(func() []string { return masters }); err != nil {
			n.Logger.Warn("saving the list of masters failed", "err", err)
		}
	})
}

// serveMasters serves identity.NodeMastersPath.
func (n *node) serveMasters(w http.ResponseWriter, r *http.Request) {
	var added []netip.AddrPort
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<10)).Decode(&added); err != nil {
		http.Error(w, "read the addresses: "+err.Error(), http.StatusBadRequest)
		return
	}
	for _, address := range added {
		if err := n.addMaster(r.Context(), address.String()); err != nil {
			http.Error(w, "this node cannot use the master: "+err.Error(), http.StatusBadGateway)
			return
		}
	}
}

// addMaster uses an address if the server there proves to be a master of this cluster.
func (n *node) addMaster(ctx context.Context, address string) error {
	if err := n.checkMaster(ctx, address); err != nil {
		return err
	}
	return n.setMasters(func() []string {
		return slices.Compact(slices.Sorted(slices.Values(append(n.learnedMasters(), address))))
	})
}

// setMasters gives a list to the load balancer and saves it. list runs under the lock.
func (n *node) setMasters(list func() []string) error {
	n.mastersMu.Lock()
	defer n.mastersMu.Unlock()
	masters := list()
	n.masters.Set(masters)
	return n.rememberMasters(masters)
}

// searchMasters finds the masters again when none responds at the addresses that the node has
// learned: by their beacons, and by the configured addresses, among which may be a DNS name.
func (n *node) searchMasters(ctx context.Context) error {
	beacons, err := beacon.Listen(ctx)
	if err != nil {
		return err
	}
	defer beacons.Close()
	for ctx.Err() == nil {
		if heard := beacons.Heard(ctx); !n.masters.Healthy() {
			found, err := wait.First(ctx, 0, append(heard, n.Masters...), func(ctx context.Context, address string) (string, error) {
				return address, n.addMaster(ctx, address)
			})
			if err == nil { // The load balancer logs that there is none.
				n.Logger.Info("found a master", "address", found)
			}
		}
	}
	return nil
}
