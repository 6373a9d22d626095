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

	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/disk"
)

// The masters that a node has learned are kept on disk: those in its settings may all be replaced.
func (c Config) mastersFile() string { return filepath.Join(c.DataDir, "masters") }

// knownMasters returns the configured masters and those last learned.
func (c Config) knownMasters() []string {
	learned, _ := os.ReadFile(c.mastersFile())
	return slices.Compact(slices.Sorted(slices.Values(append(strings.Fields(string(learned)), c.Masters...))))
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
		n.masters.Set(masters)
		if err := n.rememberMasters(masters); err != nil {
			n.Logger.Warn("saving the list of masters failed", "err", err)
		}
	})
}

// serveMasters serves identity.NodeMastersPath. An address is used only if the server there proves
// to be a master of this cluster.
func (n *node) serveMasters(w http.ResponseWriter, r *http.Request) {
	var added []netip.AddrPort
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<10)).Decode(&added); err != nil {
		http.Error(w, "read the addresses: "+err.Error(), http.StatusBadRequest)
		return
	}
	masters := n.knownMasters()
	for _, address := range added {
		if err := n.checkMaster(r.Context(), address.String()); err != nil {
			http.Error(w, "this node cannot use the master: "+err.Error(), http.StatusBadGateway)
			return
		}
		masters = append(masters, address.String())
	}
	n.masters.Set(masters)
	if err := n.rememberMasters(masters); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}
