package apiserver

import "net/http"

// growStack gives the goroutine of a change the stack that it is going to need while there is little on it to move. Left alone it doubles
// several times deep in a decoder, which was a fifth of the handler's time in the rows "create" of `make bench-api`.
func growStack(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			largeFrame(0)
		}
		next.ServeHTTP(w, r)
	})
}

//go:noinline
func largeFrame(i int) byte {
	var room [20 << 10]byte
	return room[i]
}
