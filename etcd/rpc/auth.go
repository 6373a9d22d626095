package rpc

import (
	"context"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/auth"
)

// authService manages users and roles. The member authorizes the calls.
type authService struct {
	pb.UnimplementedAuthServer
	member *etcd.Member
}

func (s *authService) header() *pb.ResponseHeader { return header(s.member, s.member.Revision()) }

func (s *authService) change(ctx context.Context, c *auth.Change) (*pb.ResponseHeader, error) {
	if err := s.member.ChangeAuth(ctx, c); err != nil {
		return nil, statusOf(err)
	}
	return s.header(), nil
}

func (s *authService) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	token, err := s.member.Login(ctx, r.Name, r.Password)
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.AuthenticateResponse{Header: s.header(), Token: token}, nil
}

func (s *authService) AuthStatus(ctx context.Context, _ *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	state, err := s.member.Auth(ctx, &auth.Operation{Call: auth.Login})
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.AuthStatusResponse{Header: s.header(), Enabled: state.Enabled, AuthRevision: state.Revision}, nil
}

func (s *authService) AuthEnable(ctx context.Context, _ *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	h, err := s.change(ctx, &auth.Change{Do: auth.Enable})
	if err != nil {
		return nil, err
	}
	return &pb.AuthEnableResponse{Header: h}, nil
}

func (s *authService) AuthDisable(ctx context.Context, _ *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	h, err := s.change(ctx, &auth.Change{Do: auth.Disable})
	if err != nil {
		return nil, err
	}
	return &pb.AuthDisableResponse{Header: h}, nil
}

func (s *authService) UserAdd(ctx context.Context, r *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	c := &auth.Change{Do: auth.AddUser, User: r.Name, NoPassword: r.Options.GetNoPassword()}
	if !c.NoPassword {
		var err error
		if c.Password, err = s.member.HashPassword(ctx, r.Password); err != nil {
			return nil, statusOf(err)
		}
	}
	h, err := s.change(ctx, c)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserAddResponse{Header: h}, nil
}

func (s *authService) UserDelete(ctx context.Context, r *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	h, err := s.change(ctx, &auth.Change{Do: auth.DeleteUser, User: r.Name})
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserDeleteResponse{Header: h}, nil
}

// UserChangePassword with an empty password leaves the user without a valid password, as in etcd.
func (s *authService) UserChangePassword(ctx context.Context, r *pb.AuthUserChangePasswordRequest) (*pb.AuthUserChangePasswordResponse, error) {
	c := &auth.Change{Do: auth.SetPassword, User: r.Name}
	if r.Password != "" {
		var err error
		if c.Password, err = s.member.HashPassword(ctx, r.Password); err != nil {
			return nil, statusOf(err)
		}
	}
	h, err := s.change(ctx, c)
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserChangePasswordResponse{Header: h}, nil
}

func (s *authService) UserGrantRole(ctx context.Context, r *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	h, err := s.change(ctx, &auth.Change{Do: auth.GrantRole, User: r.User, Role: r.Role})
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserGrantRoleResponse{Header: h}, nil
}

func (s *authService) UserRevokeRole(ctx context.Context, r *pb.AuthUserRevokeRoleRequest) (*pb.AuthUserRevokeRoleResponse, error) {
	h, err := s.change(ctx, &auth.Change{Do: auth.RevokeRole, User: r.Name, Role: r.Role})
	if err != nil {
		return nil, err
	}
	return &pb.AuthUserRevokeRoleResponse{Header: h}, nil
}

func (s *authService) UserGet(ctx context.Context, r *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	state, err := s.member.Auth(ctx, &auth.Operation{Call: auth.ReadUser, Name: r.Name})
	if err != nil {
		return nil, statusOf(err)
	}
	u := state.User(r.Name)
	if u == nil {
		return nil, statusOf(auth.ErrUserNotFound)
	}
	return &pb.AuthUserGetResponse{Header: s.header(), Roles: u.Roles}, nil
}

func (s *authService) UserList(ctx context.Context, _ *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	state, err := s.member.Auth(ctx, &auth.Operation{Call: auth.Administer})
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.AuthUserListResponse{Header: s.header(), Users: state.Users()}, nil
}

func (s *authService) RoleAdd(ctx context.Context, r *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	h, err := s.change(ctx, &auth.Change{Do: auth.AddRole, Role: r.Name})
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleAddResponse{Header: h}, nil
}

func (s *authService) RoleDelete(ctx context.Context, r *pb.AuthRoleDeleteRequest) (*pb.AuthRoleDeleteResponse, error) {
	h, err := s.change(ctx, &auth.Change{Do: auth.DeleteRole, Role: r.Role})
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleDeleteResponse{Header: h}, nil
}

func (s *authService) RoleGrantPermission(ctx context.Context, r *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	c := &auth.Change{Do: auth.GrantPermission, Role: r.Name}
	if r.Perm != nil {
		c.Permission = auth.PermissionOf(r.Perm)
	}
	h, err := s.change(ctx, c)
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleGrantPermissionResponse{Header: h}, nil
}

func (s *authService) RoleRevokePermission(ctx context.Context, r *pb.AuthRoleRevokePermissionRequest) (*pb.AuthRoleRevokePermissionResponse, error) {
	h, err := s.change(ctx, &auth.Change{
		Do: auth.RevokePermission, Role: r.Role, Permission: &auth.Permission{Key: r.Key, End: r.RangeEnd},
	})
	if err != nil {
		return nil, err
	}
	return &pb.AuthRoleRevokePermissionResponse{Header: h}, nil
}

// RoleGet reports the root role as having a permission for all keys, which it has implicitly.
func (s *authService) RoleGet(ctx context.Context, r *pb.AuthRoleGetRequest) (*pb.AuthRoleGetResponse, error) {
	state, err := s.member.Auth(ctx, &auth.Operation{Call: auth.ReadRole, Name: r.Role})
	if err != nil {
		return nil, statusOf(err)
	}
	role := state.Role(r.Role)
	if role == nil {
		return nil, statusOf(auth.ErrRoleNotFound)
	}
	out := &pb.AuthRoleGetResponse{Header: s.header()}
	if r.Role == auth.Root {
		out.Perm = []*authpb.Permission{{PermType: authpb.Permission_READWRITE, Key: []byte{}, RangeEnd: []byte{0}}}
		return out, nil
	}
	for i := range role.Permissions {
		out.Perm = append(out.Perm, role.Permissions[i].Message())
	}
	return out, nil
}

func (s *authService) RoleList(ctx context.Context, _ *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	state, err := s.member.Auth(ctx, &auth.Operation{Call: auth.Administer})
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.AuthRoleListResponse{Header: s.header(), Roles: state.Roles()}, nil
}
