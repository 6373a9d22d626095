// Package auth implements etcd's authentication and role-based authorization: users have roles,
// roles have permissions on keys and key ranges, and the role root may do everything.
//
// A State is an immutable snapshot of users and roles. It is stored in the store's system records,
// so it is replicated and included in snapshots. A Change, which goes through raft, produces the
// next State. State.Permit makes every authorization decision, from a table of what each call
// needs.
//
// A client's command is written to the raft log with the client's identity (Proposal). Entry
// authorizes it at apply time, against the State at that point of the log. A permission that is
// revoked while a write is in flight therefore rejects the write on every member alike.
//
// A client authenticates once with a password and then with a token (Tokens, Signer), or with a
// client certificate. docs/reference/format/auth.md describes the formats. The only I/O in this package is
// NewSigner's reading of key files.
package auth
