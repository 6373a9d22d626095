package rotation

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/golang-jwt/jwt/v5"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/internal/testing/bubbletest"
	"github.com/xebec-io/xebec/internal/testing/calltest"
)

func TestTranscript(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) { datadriven.RunTest(t, "testdata/rotate.txt", newCluster(t).command) })
}

// command runs one of these:
//
//	reset [intermediate]
//	rotate SUBJECT [force] [keep-old] [down=NODE] [used-for=SECONDS] [rival]
//	secret NAME   creates a Secret with a token of the key that signs now
//	secrets       shows which Secrets have a token
func (c *cluster) command(t *testing.T, d *datadriven.TestData) string {
	c.log.Reset()
	secrets := c.api.CoreV1().Secrets("default")
	switch d.Cmd {
	case "reset":
		c.reset(d.HasArg("intermediate"))
	case "rotate":
		c.down, c.rival, c.usedUntil = "", d.HasArg("rival"), time.Time{}
		d.MaybeScanArgs(t, "down", &c.down)
		if seconds := 0; d.MaybeScanArgs(t, "used-for", &seconds) {
			c.usedUntil = time.Now().Add(time.Duration(seconds) * time.Second)
		}
		_ = c.rotate(Config{Subject: Subject(d.CmdArgs[0].Key), Force: d.HasArg("force"), KeepOld: d.HasArg("keep-old")}) // It logs the error.
	case "secret":
		token := jwt.New(jwt.SigningMethodHS256)
		token.Header["kid"] = c.keyID
		text, signErr := token.SignedString([]byte("key"))
		_, err := secrets.Create(t.Context(), &corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Name: d.CmdArgs[0].Key, Annotations: map[string]string{corev1.ServiceAccountNameKey: "default"}},
			Type:       corev1.SecretTypeServiceAccountToken, StringData: map[string]string{corev1.ServiceAccountTokenKey: text},
		}, metav1.CreateOptions{})
		c.must(signErr, err)
	case "secrets":
		list, err := secrets.List(t.Context(), metav1.ListOptions{})
		c.must(err)
		for _, s := range list.Items {
			fmt.Fprintln(&c.log, s.Name, "has a token:", len(s.Data[corev1.ServiceAccountTokenKey]) > 0)
		}
	default:
		d.Fatalf(t, "unknown command")
	}
	return strings.ReplaceAll(c.log.String(), c.kubeconfig, "KUBECONFIG")
}

func TestRunConvergesAfterAnyFailedCall(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t)
		for _, tc := range []struct {
			subject      Subject
			intermediate bool
		}{{CAs, false}, {ServiceAccountKey, false}, {EncryptionKey, false}, {CAs, true}} {
			for range c.faults.Each(t) {
				c.reset(tc.intermediate)
				var err error
				run := func() { err = c.rotate(Config{Subject: tc.subject}) }
				c.faults.During(run)
				if tc.intermediate && c.Stage == Idle {
					run() // The run that starts this rotation never finishes it.
				}
				if tc.intermediate && (c.Stage != Trusting || !strings.Contains(fmt.Sprint(err), "kube-root-ca.crt")) {
					t.Error("the next run uses the new CA, and the operator was not told to hand it out")
				}
				if err != nil {
					run()
				}
				if err != nil || c.Stage != Idle || c.Generation != 3 || strings.Contains(c.log.String(), "LOCKED OUT") {
					t.Errorf("the rotation did harm or did not finish: %+v", c.State)
				}
				if behind := c.behind(CAs); tc.subject == CAs && behind != nil && !strings.Contains(c.log.String(), "They drop it when") {
					t.Errorf("%s still trust the old CA, without a warning", behind)
				}
				if t.Failed() {
					t.Fatalf("%+v:\n%s", tc, &c.log)
				}
			}
		}
	})
}

func TestSendExplainsRefusals(t *testing.T) {
	for _, tc := range []struct {
		code       int
		body, want string
	}{
		{http.StatusNotFound, "no such page", errNoRoute.Error()},
		{http.StatusConflict, "master m2 does not respond", "master m2 does not respond"},
		{http.StatusForbidden, `{"message": "eve may not post"}`, "eve may not post"},
		{http.StatusOK, `{"generation":`, "unexpected end of JSON input"},
	} {
		refuse := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, tc.body, tc.code) })
		if _, err := Send(t.Context(), kubernetes.NewForConfigOrDie(calltest.REST(refuse)), Request{}); fmt.Sprint(err) != tc.want {
			t.Errorf("status %d: got %v, want %s", tc.code, err, tc.want)
		}
	}
}
