package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/apiserver"
	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/internal/testing/waittest"
)

func startWithFlags(t *testing.T, args ...string) *apitest.Server {
	cfg, _, err := parseServerFlags(args...)
	if err != nil {
		t.Fatal(err)
	}
	return apitest.Start(t, func(c *apiserver.Config) { c.Plugins, c.Audit = cfg.Plugins, cfg.Audit })
}

func wantResult(t *testing.T, err error, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

func createHostPod(t *testing.T, api *apitest.Server, namespace string) error {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: corev1.PodSpec{HostPID: true, Containers: []corev1.Container{{Name: "c", Image: "i"}}}}
	_, err := api.CoreV1().Pods(namespace).Create(t.Context(), pod, metav1.CreateOptions{})
	return err
}

func TestHardenedProfile(t *testing.T) {
	log := filepath.Join(t.TempDir(), "audit.log")
	api := startWithFlags(t, "--profile=hardened", "--audit-log-path="+log, "--disable-admission-plugins=ServiceAccount")
	wantResult(t, createHostPod(t, api, "default"), `violates PodSecurity "restricted:latest"`)
	wantResult(t, createHostPod(t, api, "kube-system"), "<nil>")
	meta := metav1.ObjectMeta{Name: "s", Labels: map[string]string{"body": "hunter2"}}
	_, err := api.CoreV1().Services("default").Create(t.Context(), &corev1.Service{ObjectMeta: meta, Spec: corev1.ServiceSpec{
		ExternalIPs: []string{"192.0.2.9"}, Ports: []corev1.ServicePort{{Port: 80}},
	}}, metav1.CreateOptions{})
	wantResult(t, err, "external IPs is denied")
	_, err = api.CoreV1().Secrets("default").Create(t.Context(), &corev1.Secret{ObjectMeta: meta}, metav1.CreateOptions{})
	wantResult(t, err, "<nil>")
	waittest.Retry(t, func(context.Context) error {
		text, err := os.ReadFile(log)
		if !strings.Contains(string(text), "/default/secrets") || strings.Contains(string(text), "hunter2") {
			return fmt.Errorf("want the Secret's creation without its body, got %s (%v)", text, err)
		}
		return nil
	})
	_, _, err = parseServerFlags("--profile=hard")
	wantResult(t, err, "choose default or hardened")
}

func TestAdmissionConfigFile(t *testing.T) {
	const head = "apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: baseline}"
	dir := t.TempDir()
	flag := func(plugin string) string {
		text := "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\nplugins: [{" + plugin + "}]"
		wantResult(t, os.WriteFile(dir+"/admission.yaml", []byte(text), 0o600), "<nil>")
		return "--admission-control-config-file=" + dir + "/admission.yaml"
	}
	wantResult(t, os.WriteFile(dir+"/pods.yaml", []byte(strings.ReplaceAll(head, ", ", "\n")), 0o600), "<nil>")
	for settings, want := range map[string]string{
		"path: pods.yaml":               "baseline:latest",
		"configuration: {" + head + "}": "baseline:latest",
		"configuration: {" + head + ", exemptions: {usernames: [admin]}}": "<nil>",
	} {
		wantResult(t, createHostPod(t, startWithFlags(t, flag("name: PodSecurity, "+settings)), "default"), want)
	}
	for plugin, want := range map[string]string{
		"name: EventRateLimit, path: pods.yaml":                           "only PodSecurity",
		"name: PodSecurity":                                               "a configuration or a path",
		"name: PodSecurity, configuration: {" + head + ", exemption: {}}": `unknown key "exemption"`,
	} {
		_, _, err := parseServerFlags(flag(plugin))
		wantResult(t, err, want)
	}
}

func TestProfileIsNoPath(t *testing.T) {
	wantResult(t, initCommand().ParseFlags([]string{"--profile=hardened"}), "<nil>")
	wantResult(t, initCommand().ParseFlags([]string{"--admission-control-config-file=a"}), "absolute path")
}
