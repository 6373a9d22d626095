// Package credential is a member's access to the hub: a [Credential], which is kept in a Secret of
// the member, and a [Connection], which uses and renews it.
//
// The token in a credential is that of a service account in the member's namespace on the hub, so
// deleting the namespace revokes it.
package credential

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applycorev1 "k8s.io/client-go/applyconfigurations/core/v1"
	"k8s.io/client-go/kubernetes"

	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

// Credential says who a member is and where its hub is.
type Credential struct {
	Member    string   `json:"member"`
	Addresses []string `json:"addresses"` // of the hub's API, host:port
	CA        string   `json:"ca"`        // in PEM
	Token     string   `json:"token"`
	// Ranges are those that the member joined with. A join token has none.
	Ranges api.Ranges `json:"ranges,omitzero"`
}

// Encode returns the credential as one word for a command line.
func (c Credential) Encode() string {
	data, _ := json.Marshal(c) // it has only strings and prefixes
	return base64.RawURLEncoding.EncodeToString(data)
}

// Decode is the inverse of Encode.
func Decode(word string) (c Credential, err error) {
	data, err := base64.RawURLEncoding.DecodeString(word)
	if err != nil || json.Unmarshal(data, &c) != nil || c.Member == "" || c.Token == "" || len(c.Addresses) == 0 {
		return c, errors.New("this is not a whole federation token: copy the entire line that `xebec federation token` prints on the hub")
	}
	return c, nil
}

// The Secret in api.Namespace, and its entry.
const secretName, secretKey = "hub", "credential"

// Load reads a member's credential. The error is NotFound if the cluster is no member.
func Load(ctx context.Context, member kubernetes.Interface) (c Credential, err error) {
	secret, err := member.CoreV1().Secrets(api.Namespace).Get(ctx, secretName, metav1.GetOptions{})
	if err == nil {
		err = json.Unmarshal(secret.Data[secretKey], &c)
	}
	if err == nil && len(c.Addresses) == 0 {
		err = errors.New("it has no address")
	}
	if err != nil {
		return c, fmt.Errorf("read the credential for the hub: %w", err)
	}
	return c, nil
}

// Save stores a member's credential.
func (c Credential) Save(ctx context.Context, member kubernetes.Interface) error {
	data, err := json.Marshal(c)
	if err == nil {
		secret := applycorev1.Secret(secretName, api.Namespace).WithData(map[string][]byte{secretKey: data})
		_, err = member.CoreV1().Secrets(api.Namespace).Apply(ctx, secret, metav1.ApplyOptions{FieldManager: api.FieldManager, Force: true})
	}
	if err != nil {
		return fmt.Errorf("store the credential for the hub: %w", err)
	}
	return nil
}
