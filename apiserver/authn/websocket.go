package authn

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gorilla/websocket"
)

// tokenProtocol begins the name of a WebSocket subprotocol that ends with a token. A browser can send no header of its own there.
const tokenProtocol = "base64url.bearer.authorization.k8s.io."

// MoveWebSocketToken takes a token out of a request's subprotocols, so that nobody behind this server sees it, and makes it the header Authorization
// unless there is one. Errors wrap ErrInvalid.
func MoveWebSocketToken(r *http.Request) error {
	const header = "Sec-WebSocket-Protocol"
	if !websocket.IsWebSocketUpgrade(r) {
		return nil
	}
	isToken := func(protocol string) bool { return strings.HasPrefix(protocol, tokenProtocol) }
	protocols := strings.Fields(strings.ReplaceAll(strings.Join(r.Header.Values(header), " "), ",", " "))
	i := slices.IndexFunc(protocols, isToken)
	if i < 0 {
		return nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(protocols[i][len(tokenProtocol):])
	if err != nil {
		return fmt.Errorf("%w: the token among the subprotocols: %w", ErrInvalid, err)
	}
	protocols = slices.Delete(protocols, i, i+1)
	if len(protocols) == 0 || slices.ContainsFunc(protocols, isToken) {
		return fmt.Errorf("%w: the subprotocols must be one token and at least one that the answer can name", ErrInvalid)
	}
	r.Header.Set(header, strings.Join(protocols, ","))
	if r.Header.Get("Authorization") == "" {
		r.Header.Set("Authorization", "Bearer "+string(raw))
	}
	return nil
}
