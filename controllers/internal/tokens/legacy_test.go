package tokens

import (
	"log/slog"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/controllers/reconcile"
	"github.com/xebec-io/xebec/internal/kube/token"
)

func TestLegacyCleaner(t *testing.T) {
	k, ctx, start := apitest.Start(t), t.Context(), time.Now()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	secrets := k.CoreV1().Secrets("default")
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "old"}}
	names := []string{"unused", "used", "mounted", "manual"}
	for _, name := range names {
		s := &corev1.Secret{Type: corev1.SecretTypeServiceAccountToken, ObjectMeta: metav1.ObjectMeta{
			Name: name, Annotations: map[string]string{corev1.ServiceAccountNameKey: account.Name},
		}}
		if name == "used" {
			s.Labels = map[string]string{token.LastUsedLabel: start.Add(300 * day).Format(time.DateOnly)}
		}
		if name != "manual" {
			account.Secrets = append(account.Secrets, corev1.ObjectReference{Name: name})
		}
		must(secrets.Create(ctx, s, metav1.CreateOptions{}))
	}
	must(k.CoreV1().ServiceAccounts("default").Create(ctx, account, metav1.CreateOptions{}))
	must(k.CoreV1().Pods("default").Create(ctx, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: corev1.PodSpec{
		Containers: []corev1.Container{{Name: "c", Image: "i"}},
		Volumes:    []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{Secret: &corev1.SecretVolumeSource{SecretName: "mounted"}}}},
	}}, metav1.CreateOptions{}))

	c, err := NewLegacyCleaner(reconcile.Config{Client: k, Logger: slog.New(slog.DiscardHandler), Lifetime: ctx})
	must(c, err)
	for _, step := range []struct {
		days int
		want string // v: valid, i: invalid, -: deleted
	}{{100, "vvvv"}, {400, "vvvv"}, {470, "ivvv"}, {700, "iivv"}, {840, "-ivv"}, {1070, "--vv"}} { // tracking starts on day 100
		c.now = func() time.Time { return start.Add(time.Duration(step.days) * day) }
		got := ""
		for _, name := range names {
			if s, err := secrets.Get(ctx, name, metav1.GetOptions{}); err == nil {
				must(nil, c.sync(ctx, s))
			}
			switch s, err := secrets.Get(ctx, name, metav1.GetOptions{}); {
			case apierrors.IsNotFound(err):
				got += "-"
			case s.Labels[token.InvalidSinceLabel] != "":
				got += "i"
			default:
				got += "v"
			}
		}
		if got != step.want {
			t.Errorf("day %d: %v are %s, want %s", step.days, names, got, step.want)
		}
	}
}
