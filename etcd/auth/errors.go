package auth

import "errors"

// Reasons for rejecting a request. The texts are etcd's, because clients see those that have no
// gRPC status of their own.
var (
	ErrNotEnabled   = errors.New("auth: authentication is not enabled")
	ErrRootUser     = errors.New("auth: root user does not exist")
	ErrRootRole     = errors.New("auth: root user does not have root role")
	ErrUserExists   = errors.New("auth: user already exists")
	ErrUserNotFound = errors.New("auth: user not found")
	// ErrUserEmpty means a user without a name, or an anonymous caller.
	ErrUserEmpty    = errors.New("auth: user name is empty")
	ErrRoleExists   = errors.New("auth: role already exists")
	ErrRoleNotFound = errors.New("auth: role not found")
	ErrRoleEmpty    = errors.New("auth: role name is empty")
	// ErrRoleNotGranted means that the user does not have the role to revoke.
	ErrRoleNotGranted = errors.New("auth: role is not granted to the user")
	// ErrPermissionNotGranted means that the role does not have the permission to revoke.
	ErrPermissionNotGranted = errors.New("auth: permission is not granted to the role")
	ErrPermissionMissing    = errors.New("auth: permission not given")
	ErrPermissionDenied     = errors.New("auth: permission denied")
	// ErrInvalidChange means that the change is meaningless or would lock everybody out.
	ErrInvalidChange = errors.New("auth: invalid auth management")

	ErrLoginFailed = errors.New("auth: authentication failed, invalid user ID or password")
	// ErrNoPassword means that the user can authenticate only with a certificate.
	ErrNoPassword   = errors.New("auth: authentication failed, password was given for no password user")
	ErrInvalidToken = errors.New("auth: invalid auth token")
	// ErrOldRevision means that users, roles or permissions changed since the caller authenticated.
	// It must authenticate again.
	ErrOldRevision = errors.New("auth: revision in header is old")

	// Errors in the value of --auth-token.
	ErrInvalidOptions = errors.New("auth: invalid auth options")
	ErrInvalidMethod  = errors.New("auth: invalid auth signature method")
	ErrMissingKey     = errors.New("auth: missing key data")
	ErrKeyMismatch    = errors.New("auth: public and private keys don't match")
	// ErrVerifyOnly means that this member has only the public key, so it cannot issue tokens.
	ErrVerifyOnly = errors.New("auth: token signing attempted with verify-only key")
)
