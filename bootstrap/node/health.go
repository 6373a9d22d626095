package node

import (
	"context"
	"fmt"
	"strings"

	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/kubelet"
)

// health summarizes the components for the node's conditions.
func health(statuses []component.Status) kubelet.Health {
	h := kubelet.Health{Healthy: true}
	var lines, fatal []string
	for _, s := range statuses {
		if line := s.String(); line != "" {
			lines = append(lines, line)
		}
		if s.Problem == "" {
			continue
		}
		h.Healthy = false
		if !s.Advisory {
			fatal = append(fatal, s.Name+": "+s.Problem)
		}
	}
	h.Message, h.NotReady = strings.Join(lines, "; "), strings.Join(fatal, "; ")
	return h
}

// alive is the watchdog's check. A stuck component cannot be restarted within the process, and a
// restart of the process leaves containers, routes and rules in place.
func (n *node) alive(context.Context) error {
	for _, s := range n.set.Statuses() {
		if s.Stuck {
			return fmt.Errorf("%s is stuck", s.Name)
		}
	}
	return nil
}
