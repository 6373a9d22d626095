package kubelet

import (
	"fmt"
	"net/http"

	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	runTimeoutSeconds = 60
	maxRunOutputBytes = 500
)

// serveRun runs a command in a container to its end. It is exec for the clients in a master's process,
// which have no connection to upgrade, and it takes the same permission.
func (k *Kubelet) serveRun(w http.ResponseWriter, r *http.Request) {
	c := k.running(w, r)
	if c == nil {
		return
	}
	response, err := k.runtime.ExecSync(r.Context(), &cri.ExecSyncRequest{ContainerId: c.Id, Cmd: r.URL.Query()["command"], Timeout: runTimeoutSeconds})
	if err == nil && response.ExitCode != 0 {
		err = fmt.Errorf("exit status %d: %q", response.ExitCode, response.Stderr[max(len(response.Stderr)-maxRunOutputBytes, 0):])
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusUnprocessableEntity)
	}
}
