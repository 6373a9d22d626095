package apiserver

import "net/http"

// growStack grows a request goroutine's stack up front, while there is little on it to copy.
// Otherwise the stack doubles several times deep inside a decoder, which took a fifth of the
// handler's time in the "create" and "get" rows of `make bench-api`. A GET gets a smaller stack,
// because it may be a watch and keep half of it for a long time.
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
