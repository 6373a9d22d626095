package enroll

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/xebec-io/xebec/internal/wellknown/identity"
)

const tokenSecretPrefix = "bootstrap-token-"

var (
	tokenPattern = regexp.MustCompile(`^([a-z0-9]{6}\.[a-z0-9]{16})\.([0-9a-f]{64})$`)
	tokenID      = regexp.MustCompile(`^[a-z0-9]{6}$`)
)

// Token is a Kubernetes bootstrap token that admits hosts.
type Token struct {
	ID      string
	Role    Role
	Expires time.Time // zero: never, which only a Secret made by hand can say
	// Text is the form for `xebec join`: ID.SECRET.CAHASH. Only CreateToken sets it.
	Text string

	plain bool // its Secret holds the token itself
}

// DefaultTTL returns how long a token is valid unless the user chooses. A master token yields the
// CA keys, so it is short-lived.
func (r Role) DefaultTTL() time.Duration {
	if r == MasterRole {
		return 2 * time.Hour
	}
	return 24 * time.Hour
}

func (r Role) group() string {
	if r == MasterRole {
		return identity.MasterJoiners
	}
	return identity.NodeJoiners
}

// roleOf returns the role that membership in the groups gives, or "".
func roleOf(groups []string) Role {
	for _, r := range []Role{MasterRole, NodeRole} {
		if slices.Contains(groups, r.group()) {
			return r
		}
	}
	return ""
}

// CreateToken creates a token that any number of hosts can use until it expires. If a failed
// request may have stored the token, its ID is returned with the error.
func CreateToken(ctx context.Context, k kubernetes.Interface, role Role, ttl time.Duration) (Token, error) {
	if ttl < time.Second {
		return Token{}, fmt.Errorf("--ttl %s: a token must be valid for at least 1s", ttl)
	}
	ca, err := k.Discovery().RESTClient().Get().AbsPath(identity.CAPath).DoRaw(ctx)
	if err != nil {
		return Token{}, fmt.Errorf("get the cluster's CA (do the masters run this release?): %w", err)
	}
	random := strings.ToLower(rand.Text())
	id, secret := random[:6], random[6:22]
	t := Token{ID: id, Role: role, Expires: time.Now().Add(ttl).Truncate(time.Second), Text: id + "." + secret + "." + hash(ca)}
	claims := tokenClaims{Token: id + "." + secret, Groups: role.group(), Expiration: t.Expires.UTC().Format(time.RFC3339)}
	body, _ := json.Marshal(claims) // Its types cannot fail.
	verifier, err := k.Discovery().RESTClient().Post().AbsPath(identity.VerifierPath).Body(body).DoRaw(ctx)
	if apierrors.IsNotFound(err) {
		return Token{}, errors.New("the master runs an older release: finish `xebec upgrade`, or run `xebec token create` on that master")
	} else if err != nil {
		return Token{}, fmt.Errorf("get the token's verifier: %w", err)
	}
	_, err = secrets(k).Create(ctx, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: tokenSecretPrefix + id},
		Type:       corev1.SecretTypeBootstrapToken,
		StringData: map[string]string{
			"token-id": id, verifierField: string(verifier), "expiration": claims.Expiration,
			"usage-bootstrap-authentication": "true", "auth-extra-groups": claims.Groups,
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return Token{ID: id}, fmt.Errorf("store the token: %w", err)
	}
	return t, nil
}

// ListTokens returns the tokens that have a role, including expired ones, ordered by ID.
func ListTokens(ctx context.Context, k kubernetes.Interface) ([]Token, error) {
	list, err := secrets(k).List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(corev1.SecretTypeBootstrapToken)})
	if err != nil {
		return nil, fmt.Errorf("list tokens: %w", err)
	}
	var tokens []Token
	for _, s := range list.Items {
		groups := strings.Fields(strings.ReplaceAll(string(s.Data["auth-extra-groups"]), ",", " "))
		if role := roleOf(groups); role != "" {
			expires, _ := time.Parse(time.RFC3339, string(s.Data["expiration"])) // the field is optional
			tokens = append(tokens, Token{ID: strings.TrimPrefix(s.Name, tokenSecretPrefix), Role: role, Expires: expires, plain: len(s.Data[plainField]) > 0})
		}
	}
	return tokens, nil
}

// ErrNoToken means that the token to revoke does not exist.
var ErrNoToken = errors.New("there is no token")

// RevokeToken deletes a token, given by its ID or in full. Hosts that joined with it stay.
func RevokeToken(ctx context.Context, k kubernetes.Interface, token string) error {
	id, _, _ := strings.Cut(token, ".")
	if !tokenID.MatchString(id) {
		return errors.New("not a token ID: `xebec token list` shows the IDs")
	}
	err := secrets(k).Delete(ctx, tokenSecretPrefix+id, metav1.DeleteOptions{})
	if apierrors.IsNotFound(err) {
		return fmt.Errorf("%w %s: `xebec token list` shows the IDs", ErrNoToken, id)
	}
	return err
}

// RevokeAllTokens deletes the tokens that ListTokens returns.
func RevokeAllTokens(ctx context.Context, k kubernetes.Interface) error {
	return revokeTokensExcept(ctx, k, func(Token) bool { return false })
}

// RevokePlainTokens deletes the join tokens that older releases stored without a verifier.
func RevokePlainTokens(ctx context.Context, k kubernetes.Interface) error {
	return revokeTokensExcept(ctx, k, func(t Token) bool { return !t.plain })
}

func revokeTokensExcept(ctx context.Context, k kubernetes.Interface, keep func(Token) bool) error {
	tokens, err := ListTokens(ctx, k)
	for _, t := range slices.DeleteFunc(tokens, keep) {
		if err := secrets(k).Delete(ctx, tokenSecretPrefix+t.ID, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("revoke token %s: %w", t.ID, err)
		}
	}
	return err
}

// JoinLine returns the command that joins a host with a token from CreateToken.
func JoinLine(masters []string, t Token) string {
	list := strings.Join(masters, ",")
	if strings.Contains(list, "[") { // A shell takes the brackets of an IPv6 address for a pattern.
		list = "'" + list + "'"
	}
	line := "xebec join " + list + " --token " + t.Text
	if t.Role == MasterRole {
		line += " --master"
	}
	return line
}

// Masters returns the API addresses, host:port, of the masters that are alive.
func Masters(ctx context.Context, k kubernetes.Interface) ([]string, error) {
	slice, err := k.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("find the masters: %w", err)
	}
	var masters []string
	for _, e := range slice.Endpoints {
		for _, p := range slice.Ports {
			if p.Port != nil {
				masters = append(masters, net.JoinHostPort(e.Addresses[0], strconv.Itoa(int(*p.Port))))
			}
		}
	}
	return masters, nil
}

func secrets(k kubernetes.Interface) typedcorev1.SecretInterface {
	return k.CoreV1().Secrets(metav1.NamespaceSystem)
}

func hash(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}
