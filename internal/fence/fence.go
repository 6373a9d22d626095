// Package fence carries a fencing token from a leader's work to the Raft log, through the in-process
// API client and the API server. The token does not leave the process.
package fence

import "context"

type key struct{}

// WithTerm returns a context whose writes are appended only while this process's store member is the
// Raft leader of term. All of them therefore precede those of any later leader.
func WithTerm(ctx context.Context, term uint64) context.Context {
	return context.WithValue(ctx, key{}, term)
}

// Term returns the term of [WithTerm], or 0.
func Term(ctx context.Context) uint64 {
	term, _ := ctx.Value(key{}).(uint64)
	return term
}
