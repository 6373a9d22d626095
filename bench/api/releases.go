package api

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bench"
)

const (
	secretsPath  = corePath + "/secrets"
	releaseBytes = 500_000
	revisions    = 10 // of a release, as Helm keeps by default
)

// storeReleases creates Secrets as Helm does, and reads each release's history as `helm upgrade` does.
func storeReleases(secrets int) load {
	return func(ctx context.Context, c *cluster) (bench.Sample, error) {
		total := c.scaled(secrets)
		return c.timed(total, func() error {
			for n := range total {
				secret := releaseSecret(n)
				if err := c.admins[0].do(ctx, post(secretsPath, secret)); err != nil {
					return err
				}
				if n%revisions < revisions-1 {
					continue
				}
				history := request{path: secretsPath + "?labelSelector=owner%3Dhelm,name%3D" + secret.Labels["name"], accept: jsonMedia}
				if err := c.admins[0].do(ctx, history); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

func releaseSecret(n int) *corev1.Secret {
	name, compressed := appName(n/revisions), make([]byte, releaseBytes*3/4)
	rand.Read(compressed)
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("sh.helm.release.v1.%s.v%d", name, n%revisions+1), Labels: map[string]string{"owner": "helm", "name": name}},
		Type:       "helm.sh/release.v1",
		Data:       map[string][]byte{"release": base64.StdEncoding.AppendEncode(nil, compressed)},
	}
}

// restartWithReleases follows storeReleases.
func restartWithReleases(ctx context.Context, c *cluster) (bench.Sample, error) {
	return c.restartWith(ctx, secretsPath+"/"+releaseSecret(0).Name)
}
