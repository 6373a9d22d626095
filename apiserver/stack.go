package apiserver

import "net/http"

// growStack gives the goroutine of a request the stack that it is going to need while there is little on it to move. Left alone it doubles
// several times deep in a decoder, which was a fifth of the handler's time in the rows "create" and "get" of `make bench-api`. A GET gets
// less: it may be a watch, and keep it.
func growStack(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			frame[[9 << 10]byte](0)
		} else {
			frame[[20 << 10]byte](0)
		}
		next.ServeHTTP(w, r)
	})
}

//go:noinline
func frame[Room [9 << 10]byte | [20 << 10]byte](i int) byte {
	var room Room
	return room[i]
}
