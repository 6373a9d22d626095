package rpc

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/auth"
	"github.com/xebec-io/xebec/etcd/membership"
	"github.com/xebec-io/xebec/store"
)

// statuses maps errors to gRPC codes and etcd's error texts. The first match wins.
var statuses = []struct{ err, status error }{
	{kv.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{kv.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
	{kv.ErrKeyNotFound, rpctypes.ErrGRPCKeyNotFound},
	{kv.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{kv.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{kv.ErrTooManyRequests, rpctypes.ErrGRPCRequestTooManyRequests},
	{kv.ErrTimeout, rpctypes.ErrGRPCTimeout},
	{kv.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
	{kv.ErrStopped, rpctypes.ErrGRPCStopped},

	{etcd.ErrRequestTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{etcd.ErrLeaseTTLTooLarge, rpctypes.ErrGRPCLeaseTTLTooLarge},
	{etcd.ErrNoSpace, rpctypes.ErrGRPCNoSpace},
	{etcd.ErrNotLeader, rpctypes.ErrGRPCNotLeader},
	{etcd.ErrBadTransferee, rpctypes.ErrGRPCBadLeaderTransferee},
	{etcd.ErrCorrupt, rpctypes.ErrGRPCCorrupt},
	{etcd.ErrDiverged, rpctypes.ErrGRPCCorrupt},
	{etcd.ErrReadOnly, status.Error(codes.FailedPrecondition, etcd.ErrReadOnly.Error())},
	{store.ErrIncomplete, status.Error(codes.Unavailable, store.ErrIncomplete.Error())},

	{membership.ErrExists, rpctypes.ErrGRPCMemberExist},
	{membership.ErrNotFound, rpctypes.ErrGRPCMemberNotFound},
	{membership.ErrPeerURLExists, rpctypes.ErrGRPCPeerURLExist},
	{membership.ErrNotLearner, rpctypes.ErrGRPCMemberNotLearner},
	{membership.ErrLearnerBehind, rpctypes.ErrGRPCLearnerNotReady},
	{membership.ErrTooManyLearners, rpctypes.ErrGRPCTooManyLearners},
	{membership.ErrNotEnoughStarted, rpctypes.ErrGRPCMemberNotEnoughStarted},
	{membership.ErrUnhealthy, rpctypes.ErrGRPCUnhealthy},

	{auth.ErrNotEnabled, rpctypes.ErrGRPCAuthNotEnabled},
	{auth.ErrRootUser, rpctypes.ErrGRPCRootUserNotExist},
	{auth.ErrRootRole, rpctypes.ErrGRPCRootRoleNotExist},
	{auth.ErrUserExists, rpctypes.ErrGRPCUserAlreadyExist},
	{auth.ErrUserNotFound, rpctypes.ErrGRPCUserNotFound},
	{auth.ErrUserEmpty, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrRoleExists, rpctypes.ErrGRPCRoleAlreadyExist},
	{auth.ErrRoleNotFound, rpctypes.ErrGRPCRoleNotFound},
	{auth.ErrRoleEmpty, rpctypes.ErrGRPCRoleEmpty},
	{auth.ErrRoleNotGranted, rpctypes.ErrGRPCRoleNotGranted},
	{auth.ErrPermissionNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{auth.ErrPermissionMissing, rpctypes.ErrGRPCPermissionNotGiven},
	{auth.ErrPermissionDenied, rpctypes.ErrGRPCPermissionDenied},
	{auth.ErrInvalidChange, rpctypes.ErrGRPCInvalidAuthMgmt},
	{auth.ErrLoginFailed, rpctypes.ErrGRPCAuthFailed},
	{auth.ErrInvalidToken, rpctypes.ErrGRPCInvalidAuthToken},
	{auth.ErrOldRevision, rpctypes.ErrGRPCAuthOldRevision},

	{context.Canceled, rpctypes.ErrGRPCCanceled},
	{context.DeadlineExceeded, rpctypes.ErrGRPCDeadlineExceeded},
}

// statusOf converts a member's error to a gRPC status. An error that already has a status keeps it.
func statusOf(err error) error {
	if err == nil {
		return nil
	}
	for _, s := range statuses {
		if errors.Is(err, s.err) {
			return s.status
		}
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Error(codes.Unknown, err.Error())
}
