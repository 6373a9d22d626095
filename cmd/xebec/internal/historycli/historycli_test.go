package historycli

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
	"github.com/xebec-io/xebec/internal/apis/historyapi"
	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/calltest"
)

func TestCommands(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		server, ctx := apitest.Start(t), t.Context()
		kubeconfig := calltest.Kubeconfig(t, server.Handler())
		must := func(_ any, err error) {
			if t.Helper(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "db"}, StringData: map[string]string{"password": "first"}}
		time.Sleep(time.Minute)
		must(server.CoreV1().Secrets("default").Create(ctx, secret, metav1.CreateOptions{FieldManager: "argocd-controller"}))
		secret.StringData["password"] = "\x1b[2J"
		must(server.CoreV1().Secrets("default").Update(ctx, secret, metav1.UpdateOptions{FieldManager: "edit"}))
		operator := kubernetes.NewForConfigOrDie(client.InProcess(server.Handler(), &authn.User{Name: "system:serviceaccount:a:b", Groups: []string{authn.Masters}}))
		owned := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "copy", OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: "Secret", Name: "db", UID: "u"}}}}
		must(operator.CoreV1().ConfigMaps("default").Create(ctx, owned, metav1.CreateOptions{}))

		var out strings.Builder
		on := func(args ...string) Options {
			return Options{Kubeconfig: func() (*api.Config, error) { return kubeconfig, nil }, Args: args, Confirm: func() error { return nil }, Out: &out}
		}
		db, declined, shown := on("secret/db"), on("secret", "db"), historyapi.Query{Secrets: true}
		declined.Confirm = func() error { return errors.New("declined") }
		for i, tc := range []struct {
			command interface{ Run(context.Context) error }
			want    string
		}{
			{History{Options: on(), Since: "150s"}, `^\S+ \S+  #\d+  default/secret/db updated by admin \(edit\)\n    data.password: \(hidden\) -> \(hidden\)\n    then controllers created configmap/copy\n$`},
			{History{Options: db, Query: shown}, `first -> \\x1b\[2J`},
			{History{Options: on("cm"), Output: "json"}, `"owner": "secret/db"`},
			{History{Options: db, At: "150s"}, `password: \(hidden\)`},
			{History{Options: db, At: "150s", Query: shown}, `password: Zmlyc3Q=`},
			{History{Options: db, At: "210s"}, `did not exist then`},
			{History{Options: db, At: "1d"}, `the history begins at`},
			{History{Options: on(), At: "1m"}, `name it`},
			{History{Options: on("leases")}, `have no history`},
			{History{Options: on("spoon/a")}, `write PLURAL.GROUP`},
			{Undo{Options: on("ns/default")}, `--to 10m`},
			{Undo{Options: on("secret/none")}, `no change that a person made`},
			{Undo{Options: db, To: "2999-01-01T00:00:00Z"}, `in the future`},
			{Undo{Options: db, DryRun: true}, `update   secret/db\n +data.password: \(hidden\) -> \(hidden\)\n +! Argo CD will revert.*\n$`},
			{Undo{Options: declined}, `declined$`},
			{Undo{Options: db}, `Done: 1 step.\nTo take it back: xebec undo secret/db -n default --before \d+\n$`},
			{Undo{Options: db, To: "150s"}, `^Nothing to do`},
			{History{Options: db, Query: historyapi.Query{Secrets: true, Limit: 1}}, `\(xebec-undo\)\n.* -> first`},
			{History{Options: on(), Purge: true}, `needs an object or a kind`},
			{History{Options: on("secrets"), Purge: true}, `all secrets in the cluster.*\nPurged \d earlier states`},
			{Undo{Options: db}, `no longer kept\nTo repeat this undo: .* --before \d+\nnothing was restored`},
		} {
			if h, ok := tc.command.(History); ok {
				h.Query.Limit, h.Output = cmp.Or(h.Query.Limit, 10), cmp.Or(h.Output, "text")
				tc.command = h
			}
			out.Reset()
			if err := tc.command.Run(ctx); err != nil {
				out.WriteString(err.Error())
			}
			if !regexp.MustCompile(tc.want).MatchString(out.String()) {
				t.Errorf("command %d: want %s, got:\n%s", i, tc.want, &out)
			}
		}
	})
}
