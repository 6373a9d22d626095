package rotation

import (
	"context"
	"fmt"

	"github.com/golang-jwt/jwt/v5"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/abridge"
)

// oldTokenSecrets returns the Secrets with a token that never expires and has another key than the
// one that signs now. The cluster cannot know where copies of these tokens are.
func (r *run) oldTokenSecrets(ctx context.Context) (old []corev1.Secret, names []string, err error) {
	list, err := r.cluster.Client.CoreV1().Secrets("").List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(corev1.SecretTypeServiceAccountToken)})
	if err != nil {
		return nil, nil, fmt.Errorf("list the Secrets with tokens: %w", err)
	}
	for _, s := range list.Items {
		token, _, err := jwt.NewParser().ParseUnverified(string(s.Data[corev1.ServiceAccountTokenKey]), jwt.MapClaims{})
		if err == nil && token.Header["kid"] != r.status.SigningKeyID {
			old, names = append(old, s), append(names, s.Namespace+"/"+s.Name)
		}
	}
	return old, names, nil
}

func (r *run) checkTokenSecrets(ctx context.Context) error {
	_, names, err := r.oldTokenSecrets(ctx)
	if len(names) > 0 {
		return fmt.Errorf("these Secrets hold tokens of the old key: %s. Create new ones, hand out their tokens, and delete these", abridge.Names(names))
	}
	return err
}

// refillTokenSecrets removes the tokens that no longer work, and the token controller adds new ones.
func (r *run) refillTokenSecrets(ctx context.Context) error {
	old, names, err := r.oldTokenSecrets(ctx)
	for _, s := range old {
		delete(s.Data, corev1.ServiceAccountTokenKey)
		if _, err := r.cluster.Client.CoreV1().Secrets(s.Namespace).Update(ctx, &s, metav1.UpdateOptions{}); err != nil {
			return fmt.Errorf("the tokens in %s no longer work, and the Secrets have to be created again: %w", abridge.Names(names), err)
		}
	}
	if len(old) > 0 {
		fmt.Fprintf(r.progress, "These Secrets get new tokens: %s.\n", abridge.Names(names))
	}
	return err
}
