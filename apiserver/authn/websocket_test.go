package authn

import (
	"errors"
	"net/http"
	"testing"
)

func TestMoveWebSocketToken(t *testing.T) {
	const abc = tokenProtocol + "YWJj"
	for _, tc := range []struct {
		protocols           []string
		authorization, want string
	}{
		{[]string{"v5, " + abc + ", v4"}, "", "abc v5,v4"},
		{[]string{abc, "v5"}, "", "abc v5"},
		{[]string{abc, "v5"}, "Bearer other", "other v5"},
		{[]string{"v5"}, "", " v5"},
		{[]string{abc}, "", "refused"},
		{[]string{abc, abc, "v5"}, "", "refused"},
		{[]string{abc + "=", "v5"}, "", "refused"},
	} {
		r := &http.Request{Header: http.Header{
			"Connection": {"Upgrade"}, "Upgrade": {"websocket"}, "Sec-Websocket-Protocol": tc.protocols, "Authorization": {tc.authorization},
		}}
		got := "refused"
		if err := MoveWebSocketToken(r); !errors.Is(err, ErrInvalid) {
			got = Bearer(r) + " " + r.Header.Get("Sec-WebSocket-Protocol")
		}
		if got != tc.want {
			t.Errorf("%q with %q: %q, want %q", tc.protocols, tc.authorization, got, tc.want)
		}
	}
}
