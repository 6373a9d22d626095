package authn

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/gorilla/websocket"
)

// tokenProtocol is the prefix of a WebSocket subprotocol that carries a bearer token. Browsers
// cannot set headers on a WebSocket request.
const tokenProtocol = "base64url.bearer.authorization.k8s.io."

// MoveWebSocketToken removes a bearer token from a request's subprotocols, so that no backend sees
// it, and puts it into the Authorization header unless that is set. Errors wrap ErrInvalid.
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
		return fmt.Errorf("%w: decode the token in the WebSocket subprotocols: %w", ErrInvalid, err)
	}
	protocols = slices.Delete(protocols, i, i+1)
	if len(protocols) == 0 || slices.ContainsFunc(protocols, isToken) {
		return fmt.Errorf("%w: the WebSocket subprotocols must include exactly one token and at least one other protocol", ErrInvalid)
	}
	r.Header.Set(header, strings.Join(protocols, ","))
	if r.Header.Get("Authorization") == "" {
		r.Header.Set("Authorization", "Bearer "+string(raw))
	}
	return nil
}
