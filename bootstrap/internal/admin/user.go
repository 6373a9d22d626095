package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/bootstrap/internal/enroll"
	"github.com/xebec-io/xebec/internal/apis/access"
	"github.com/xebec-io/xebec/internal/apis/clusterapi"
	"github.com/xebec-io/xebec/internal/component"
	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

// A user is a service account in identity.UserNamespace, with these annotations and one binding.
// Its token is stored nowhere, and is valid only for the account's UID.
const (
	roleAnnotation      = "xebec.io/role"
	namespaceAnnotation = "xebec.io/namespace"
	expiresAnnotation   = "xebec.io/expires"
	bindingPrefix       = "xebec:user:"
)

const (
	minUserTTL  = 10 * time.Minute // the least that a TokenRequest takes
	maxUserTTL  = 10 * 365 * 24 * time.Hour
	userTimeout = time.Minute // for one command
)

// User describes a person's access to the cluster.
type User struct {
	Name      string
	Role      string // view, edit or admin
	Namespace string // empty: all
	TTL       time.Duration
}

func (u User) validate() error {
	switch {
	case u.Name == "default" || u.Name == identity.Administrator:
		return fmt.Errorf("the user name %s is reserved: choose another", u.Name)
	case !slices.Contains([]string{"view", "edit", "admin"}, u.Role):
		return fmt.Errorf("--role %q: use view, edit or admin", u.Role)
	case u.TTL < minUserTTL || u.TTL > maxUserTTL:
		return fmt.Errorf("--ttl %s: use a duration from 10m to 10y", u.TTL)
	}
	return validateUserName(u.Name)
}

func validateUserName(name string) error {
	if len(validation.IsDNS1123Subdomain(name)) > 0 {
		return fmt.Errorf("user name %q is invalid: use lower-case letters, digits, dashes and dots", name)
	}
	return nil
}

// AddUser creates a user, and returns a kubeconfig with the servers of the given one. That must
// describe only one cluster, as the result of WorkstationKubeconfig does.
func AddUser(ctx context.Context, target access.Target, servers *api.Config, u User) (*api.Config, error) {
	if err := u.validate(); err != nil {
		return nil, err
	}
	config, credential := servers.DeepCopy(), &api.AuthInfo{}
	config.AuthInfos = map[string]*api.AuthInfo{u.Name: credential}
	for _, c := range config.Contexts {
		c.AuthInfo, c.Namespace = u.Name, u.Namespace
	}
	if err := api.FlattenConfig(config); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, userTimeout)
	defer cancel()
	cluster, err := target.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if err := u.createAccount(ctx, cluster.Client); err != nil {
		return nil, err
	}
	if credential.Token, err = u.grant(ctx, cluster.Client); err != nil {
		return nil, fmt.Errorf("%w\nThe user is incomplete: run `xebec user revoke %s`, and add it again", err, u.Name)
	}
	return config, nil
}

func (u User) createAccount(ctx context.Context, k kubernetes.Interface) error {
	if u.Namespace != "" {
		if _, err := k.CoreV1().Namespaces().Get(ctx, u.Namespace, metav1.GetOptions{}); err != nil {
			return fmt.Errorf("--namespace must name an existing namespace: %w", err)
		}
	}
	_, err := k.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: identity.UserNamespace}}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: u.Name, Annotations: map[string]string{
		roleAnnotation: u.Role, namespaceAnnotation: u.Namespace, expiresAnnotation: time.Now().Add(u.TTL).UTC().Format(time.RFC3339),
	}}}
	_, err = k.CoreV1().ServiceAccounts(identity.UserNamespace).Create(ctx, account, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		return fmt.Errorf("the user %s exists: for a new kubeconfig or role, run `xebec user revoke %[1]s` first", u.Name)
	}
	return err
}

// grant binds the role, and returns a token.
func (u User) grant(ctx context.Context, k kubernetes.Interface) (string, error) {
	err := unbind(ctx, k, u.Name) // An earlier user of this name may have left a binding.
	if err != nil {
		return "", err
	}
	meta := metav1.ObjectMeta{Name: bindingPrefix + u.Name}
	role := rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: u.Role}
	subjects := []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: identity.UserNamespace, Name: u.Name}}
	if u.Namespace == "" {
		_, err = k.RbacV1().ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{ObjectMeta: meta, RoleRef: role, Subjects: subjects}, metav1.CreateOptions{})
	} else {
		_, err = k.RbacV1().RoleBindings(u.Namespace).Create(ctx, &rbacv1.RoleBinding{ObjectMeta: meta, RoleRef: role, Subjects: subjects}, metav1.CreateOptions{})
	}
	if err != nil {
		return "", err
	}
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(u.TTL.Seconds()))}}
	if request, err = k.CoreV1().ServiceAccounts(identity.UserNamespace).CreateToken(ctx, u.Name, request, metav1.CreateOptions{}); err != nil {
		return "", err
	}
	return request.Status.Token, nil
}

// unbind deletes the binding that grant made, wherever it is.
func unbind(ctx context.Context, k kubernetes.Interface, user string) error {
	named := metav1.ListOptions{FieldSelector: "metadata.name=" + bindingPrefix + user}
	bindings, err := k.RbacV1().RoleBindings("").List(ctx, named)
	if err != nil {
		return err
	}
	for _, b := range bindings.Items {
		err = errors.Join(err, k.RbacV1().RoleBindings(b.Namespace).DeleteCollection(ctx, metav1.DeleteOptions{}, named))
	}
	return errors.Join(err, k.RbacV1().ClusterRoleBindings().DeleteCollection(ctx, metav1.DeleteOptions{}, named))
}

// ListUsers writes a table of the users of AddUser.
func ListUsers(ctx context.Context, target access.Target, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, userTimeout)
	defer cancel()
	cluster, err := target.Connect(ctx)
	if err != nil {
		return err
	}
	accounts, err := cluster.Client.CoreV1().ServiceAccounts(identity.UserNamespace).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name!=default"})
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(table, "NAME\tROLE\tNAMESPACE\tEXPIRES")
	for _, a := range accounts.Items {
		expires, _ := time.Parse(time.RFC3339, a.Annotations[expiresAnnotation]) // An account made by hand has none.
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", a.Name, a.Annotations[roleAnnotation], cmp.Or(a.Annotations[namespaceAnnotation], "(all)"), formatDeadline(expires))
	}
	return table.Flush()
}

// RevokeUser revokes the kubeconfig of a user of AddUser or, after confirm, the administrator's.
func RevokeUser(ctx context.Context, target access.Target, name string, confirm func() error, w io.Writer) error {
	if err := validateUserName(name); err != nil {
		return err
	}
	cluster, err := target.Connect(ctx)
	if err != nil {
		return err
	}
	if name == identity.Administrator {
		fmt.Fprintln(w, "Every copy of the administrator's kubeconfig, and all join tokens, will stop working.\n"+
			"The masters replace their own within seconds, and `xebec kubeconfig` there prints a new one.")
		if err := confirm(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, userTimeout)
	defer cancel()
	if name == identity.Administrator {
		err = revokeAdministrator(ctx, cluster.Client)
	} else {
		err = deleteUser(ctx, cluster.Client, name)
	}
	if err == nil {
		fmt.Fprintf(w, "%s is revoked.\n", name)
	} else if ctx.Err() != nil {
		return fmt.Errorf("%w\n%s may still have access: check the quorum with `xebec status`, and run this again", err, name)
	}
	return err
}

// revokeAdministrator also revokes the join tokens, since a master token yields the CA keys.
func revokeAdministrator(ctx context.Context, k kubernetes.Interface) error {
	masters, err := clusterapi.Masters(ctx, k)
	if err != nil {
		return err
	}
	for _, m := range masters {
		if m.Report != nil && !slices.ContainsFunc(m.Report.Components, func(c component.Status) bool { return c.Name == enroll.AdminComponent }) {
			return fmt.Errorf("master %s runs a release that would ignore the revocation: run `xebec upgrade` first", m.Name)
		}
	}
	if err := enroll.RevokeAllTokens(ctx, k); err != nil {
		return err
	}
	return enroll.RevokeAdministrator(ctx, k)
}

// deleteUser takes the permissions first, so that the user cannot create the account again.
func deleteUser(ctx context.Context, k kubernetes.Interface, name string) error {
	unbound := unbind(ctx, k, name)
	accounts := k.CoreV1().ServiceAccounts(identity.UserNamespace)
	err := accounts.Delete(ctx, name, metav1.DeleteOptions{})
	if apierrors.IsNotFound(err) {
		err = fmt.Errorf("there is no user %s: see `xebec user list`; the administrator is %s", name, identity.Administrator)
	} else if err == nil { // A finalizer would keep the token valid.
		_, err = accounts.Patch(ctx, name, types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`), metav1.PatchOptions{})
		if apierrors.IsNotFound(err) {
			err = nil
		}
	}
	return errors.Join(unbound, err)
}
