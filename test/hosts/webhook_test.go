package hosts

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strconv"
	"strings"

	"github.com/vishvananda/netns"
	admissionv1 "k8s.io/api/admission/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"

	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// serveWebhook serves an admission webhook in the network namespace of the pod web, which runs on the
// given host. It returns the arguments of a kubectl command that the webhook rejects.
func serveWebhook(master, on *hosttest.Host) string {
	master.Helper()
	chain, key, err := cert.GenerateSelfSignedCertKey("hook.default.svc", nil, nil)
	master.Must(err)
	pair, err := tls.X509KeyPair(chain, key)
	master.Must(err)
	pid, err := strconv.Atoi(strings.TrimSpace(on.Run("pgrep -f '^/xebec hello'")))
	master.Must(err)
	namespace, err := netns.GetFromPath(fmt.Sprintf("/proc/%d/root/proc/%d/ns/net", on.Machine.PID, pid))
	master.Must(err)
	defer namespace.Close()
	var listener net.Listener
	opened := make(chan error)
	go func() {
		runtime.LockOSThread() // The thread ends with the goroutine.
		err := netns.Set(namespace)
		if err == nil {
			listener, err = tls.Listen("tcp4", ":8443", &tls.Config{Certificates: []tls.Certificate{pair}})
		}
		opened <- err
	}()
	master.Must(<-opened)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review admissionv1.AdmissionReview
		if json.NewDecoder(r.Body).Decode(&review) == nil {
			review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID, Result: &metav1.Status{Message: "the webhook says no"}}
			w.Header().Set("Content-Type", "application/json")
			json.NewEncoder(w).Encode(review)
		}
	})}
	go server.Serve(listener)
	master.Cleanup(func() { server.Close() })

	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[1]})
	master.Run(fmt.Sprintf(`xebec kubectl expose pod web --name hook --port 443 --target-port 8443; xebec kubectl create -f - <<END
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: hook}, webhooks: [{
  name: hook.example.com, admissionReviewVersions: [v1], sideEffects: None, timeoutSeconds: 3,
  clientConfig: {caBundle: %s, service: {namespace: default, name: hook}},
  rules: [{operations: [CREATE], apiGroups: [""], apiVersions: [v1], resources: [resourcequotas]}]}]}
END`, base64.StdEncoding.EncodeToString(ca)))
	return "create quota q --dry-run=server"
}
