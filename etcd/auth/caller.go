package auth

import "context"

// Caller is the identity behind a request. The zero value is an anonymous client.
type Caller struct {
	User string
	// Revision is that of the State in which the caller was authenticated; 0 if it was not.
	Revision uint64
	// internal marks this process, which may do everything. It is never encoded, because the
	// process's own commands are not wrapped in a Proposal.
	internal bool
}

// Internal is the identity of this process.
var Internal = Caller{internal: true}

// Credentials are what a client presents with each request.
type Credentials struct {
	Token      string // from a login
	CommonName string // of a verified client certificate
}

type credentialsKey struct{}

// WithCredentials marks the context's requests as a client's. Without it they are Internal.
func WithCredentials(ctx context.Context, c Credentials) context.Context {
	return context.WithValue(ctx, credentialsKey{}, c)
}

// WithoutCredentials marks the context's requests as Internal, once the client has been authorized.
func WithoutCredentials(ctx context.Context) context.Context {
	return context.WithValue(ctx, credentialsKey{}, nil)
}

// CredentialsOf returns the client's credentials, or false if the context is not a client's.
func CredentialsOf(ctx context.Context) (Credentials, bool) {
	c, ok := ctx.Value(credentialsKey{}).(Credentials)
	return c, ok
}
