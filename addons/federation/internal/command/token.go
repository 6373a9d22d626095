package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/addons/federation/internal/credential"
	"github.com/xebec-io/xebec/addons/federation/internal/seal"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
	"github.com/xebec-io/xebec/internal/wait"
)

// TokenOptions describe a member that is to join.
type TokenOptions struct {
	Name      string // default cluster-N
	Labels    map[string]string
	Addresses []string // of the hub's API as the member reaches it; default: the kubeconfig's and the masters'
	TTL       time.Duration
	// Ranges are the pod and Service ranges that the member may take. Without any, a new member
	// chooses within those that the hub allows, and one that has joined keeps its own.
	Ranges []netip.Prefix
}

const (
	maxNameLength = 40
	minTTL        = 10 * time.Minute // of the TokenRequest API
)

func (o TokenOptions) validate() error {
	if len(validation.IsDNS1123Label(o.Name)) > 0 || len(o.Name) > maxNameLength {
		return fmt.Errorf("%q cannot be a member's name: use up to %d lower-case letters, digits and dashes", o.Name, maxNameLength)
	}
	if o.TTL < minTTL || o.TTL > credential.Lifetime {
		return fmt.Errorf("--ttl %s: use at least %s and at most %s", o.TTL, minTTL, credential.Lifetime)
	}
	for _, address := range o.Addresses {
		host, port, err := net.SplitHostPort(address)
		if _, notPort := strconv.ParseUint(port, 10, 16); err != nil || notPort != nil || host == "" || strings.Contains(host, "/") {
			return fmt.Errorf("--address %q: use HOST:PORT", address)
		}
	}
	return metavalidation.ValidateLabels(o.Labels, field.NewPath("--label")).ToAggregate()
}

// Token prepares the hub for a member, and returns the token with which that joins, once. It revokes
// the member's credential and earlier tokens, and replaces the key that seals its Secrets.
func Token(ctx context.Context, c Cluster, o TokenOptions) (string, error) {
	k, err := c.connectToHub(ctx)
	if err != nil {
		return "", err
	}
	profiles, err := k.federation.Profiles().List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", err
	}
	find := func(name string) int {
		return slices.IndexFunc(profiles.Items, func(p api.ClusterProfile) bool { return p.Name == name })
	}
	for n := 1; o.Name == ""; n++ {
		if name := fmt.Sprint("cluster-", n); find(name) < 0 {
			o.Name = name
		}
	}
	if i := find(o.Name); o.Labels[api.HubLabel] != "" || i >= 0 && profiles.Items[i].Labels[api.HubLabel] != "" {
		return "", errors.New("a member cannot take the name or the label of the hub")
	}
	if err := o.validate(); err != nil {
		return "", err
	}
	if len(o.Addresses) == 0 {
		if o.Addresses, err = k.addresses(ctx); err != nil {
			return "", err
		}
		// To a member, a loopback address is its own.
		o.Addresses = slices.DeleteFunc(o.Addresses, isLoopback)
	}
	if len(o.Addresses) == 0 {
		return "", errors.New("the hub's API has no address that a member could reach: give one with --address")
	}
	token, err := k.invite(ctx, o)
	return token.Encode(), err
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback()
}

// addresses returns that by which this command reaches the API, and those of the masters.
func (k *clients) addresses(ctx context.Context) (list []string, err error) {
	if u, err := url.Parse(k.API.Host); err == nil && u.Scheme == "https" {
		list = append(list, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	}
	slice, err := k.core.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("find the masters: %w", err)
	}
	for _, e := range slice.Endpoints {
		for _, p := range slice.Ports {
			if address := net.JoinHostPort(e.Addresses[0], fmt.Sprint(ptr.Deref(p.Port, 443))); !slices.Contains(list, address) {
				list = append(list, address)
			}
		}
	}
	return list, nil
}

// invite creates all that a member has on the hub, with new accounts and a new key, and returns
// a join token.
func (k *clients) invite(ctx context.Context, o TokenOptions) (credential.Credential, error) {
	token := credential.Credential{Member: o.Name, Addresses: o.Addresses}
	namespace := api.MemberNamespace(o.Name)
	// The namespace of a member that was just removed has to go first, with its credentials.
	err := wait.Until(ctx, stepTimeout, func(ctx context.Context) error {
		if err := k.awaitRemoval(ctx, o.Name); err != nil {
			return err
		}
		if err := k.revoke(ctx, o.Name); err != nil {
			return err
		}
		return k.createProfile(ctx, o)
	})
	if err == nil {
		err = wait.Until(ctx, stepTimeout, func(ctx context.Context) error { return k.provision(ctx, o.Name) })
	}
	if err == nil {
		err = k.replaceKey(ctx, o.Name)
	}
	if err != nil {
		return token, fmt.Errorf("prepare the hub for the member %s: %w", o.Name, err)
	}
	ca, err := k.core.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "kube-root-ca.crt", metav1.GetOptions{})
	if err != nil {
		return token, fmt.Errorf("read the hub's CA: %w", err)
	}
	request := &authenticationv1.TokenRequest{Spec: authenticationv1.TokenRequestSpec{ExpirationSeconds: new(int64(o.TTL.Seconds()))}}
	if request, err = k.core.CoreV1().ServiceAccounts(namespace).CreateToken(ctx, api.JoinName, request, metav1.CreateOptions{}); err != nil {
		return token, fmt.Errorf("request a token: %w", err)
	}
	token.CA, token.Token = ca.Data["ca.crt"], request.Status.Token
	return token, nil
}

func (k *clients) awaitRemoval(ctx context.Context, member string) error {
	if _, err := k.federation.Profiles().Get(ctx, member, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return err
	}
	namespace, err := k.core.CoreV1().Namespaces().Get(ctx, api.MemberNamespace(member), metav1.GetOptions{})
	if err == nil {
		return fmt.Errorf("the namespace %s exists but belongs to no member", namespace.Name)
	} else if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// revoke invalidates all tokens of a member, which are bound to the UIDs of its service accounts.
func (k *clients) revoke(ctx context.Context, member string) error {
	for _, account := range []string{api.JoinName, api.AgentName} {
		if err := k.core.CoreV1().ServiceAccounts(api.MemberNamespace(member)).Delete(ctx, account, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// replaceKey gives a member a new key, with which the hub's controller seals its Secrets again.
func (k *clients) replaceKey(ctx context.Context, member string) error {
	secrets := k.core.CoreV1().Secrets(api.MemberNamespace(member))
	key := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: api.KeyName, Labels: map[string]string{api.MemberLabel: member}},
		Immutable:  new(true), Data: map[string][]byte{api.KeyName: seal.NewKey()},
	}
	return wait.Until(ctx, stepTimeout, func(ctx context.Context) error {
		old, err := secrets.Get(ctx, api.KeyName, metav1.GetOptions{})
		if err == nil {
			key.Data[api.DigestKeyName] = api.DigestKey(old)
			err = secrets.Delete(ctx, api.KeyName, metav1.DeleteOptions{})
		}
		if err == nil || apierrors.IsNotFound(err) {
			_, err = secrets.Create(ctx, key, metav1.CreateOptions{})
		}
		return err
	})
}

func (k *clients) createProfile(ctx context.Context, o TokenOptions) error {
	approval := labels.Set{api.ApprovedRangesAnnotation: api.FormatRanges(o.Ranges)}
	profile, err := k.federation.Profiles().Get(ctx, o.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		profile = &api.ClusterProfile{ObjectMeta: metav1.ObjectMeta{Name: o.Name, Annotations: approval, Labels: labels.Merge(o.Labels, labels.Set{api.ManagerLabel: api.Manager})}}
		profile.Spec.DisplayName, profile.Spec.ClusterManager.Name = o.Name, api.Manager
		_, err = k.federation.Profiles().Create(ctx, profile, metav1.CreateOptions{})
	} else if err == nil {
		profile.Labels, profile.Annotations = labels.Merge(profile.Labels, o.Labels), labels.Merge(profile.Annotations, approval)
		_, err = k.federation.Profiles().Update(ctx, profile, metav1.UpdateOptions{})
	}
	return err
}

// provision creates the member's namespace and every object that the member may update there.
func (k *clients) provision(ctx context.Context, member string) error {
	namespace, create := api.MemberNamespace(member), metav1.CreateOptions{}
	named := func(name string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Name: name, Labels: map[string]string{api.MemberLabel: member}}
	}
	var errs []error
	ensure := func(_ any, err error) {
		if !apierrors.IsAlreadyExists(err) {
			errs = append(errs, err)
		}
	}
	core := k.core.CoreV1()
	ensure(core.Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: named(namespace)}, create))
	ensure(k.core.CoordinationV1().Leases(namespace).Create(ctx, &coordinationv1.Lease{ObjectMeta: named(api.AgentName)}, create))
	ensure(k.federation.Reports(namespace).Create(ctx, &api.Report{ObjectMeta: named(api.AgentName)}, create))
	for account, role := range map[string]string{api.AgentName: "xebec:federation:member", api.JoinName: "xebec:federation:join"} {
		ensure(core.ServiceAccounts(namespace).Create(ctx, &corev1.ServiceAccount{ObjectMeta: named(account)}, create))
		ensure(k.core.RbacV1().RoleBindings(namespace).Create(ctx, &rbacv1.RoleBinding{
			ObjectMeta: named(account),
			RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role},
			Subjects:   []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Name: account, Namespace: namespace}},
		}, create))
	}
	return errors.Join(errs...)
}
