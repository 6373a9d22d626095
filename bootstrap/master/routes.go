package master

import "net/http"

// routes are Xebec's own paths on the API port.
func (m *master) routes() map[string]http.Handler {
	return map[string]http.Handler{}
}
