package kubelet

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	corev1 "k8s.io/api/core/v1"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/xebec-io/xebec/kubelet/plan"
	"github.com/xebec-io/xebec/kubelet/podenv"
)

func TestSecurityProfiles(t *testing.T) {
	k := testKubelet(t)
	pod := parsePod(t, `
metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/a: localhost/annotated}}
spec:
  securityContext: {seccompProfile: {type: Localhost, localhostProfile: p.json}, appArmorProfile: {type: Unconfined}, seLinuxOptions: {level: "s0:c1"}}
  containers: [{name: a}]
  ephemeralContainers: [{name: debug, securityContext: {privileged: true}}]`)
	s, err := k.containerSecurity(pod, &pod.Spec.Containers[0], &cri.Image{})
	if err != nil || s.Seccomp.LocalhostRef != filepath.Join(k.RootDir, "seccomp", "p.json") || s.Apparmor.LocalhostRef != "annotated" || s.SelinuxOptions.Level != "s0:c1" {
		t.Errorf("container: %v, %v", s, err)
	}
	if s, err := k.sandboxSecurity(pod); err != nil || !s.Privileged || s.SelinuxOptions.Level != "s0:c1" {
		t.Errorf("sandbox: %v, %v", s, err)
	}
}

// plainRuntime has no optional features, and SELinux is off.
type plainRuntime struct{ cri.RuntimeServiceClient }

func (plainRuntime) Status(context.Context, *cri.StatusRequest, ...grpc.CallOption) (*cri.StatusResponse, error) {
	return &cri.StatusResponse{Info: map[string]string{"config": `{"enableSelinux": false}`}}, nil
}

func TestIsolationThatTheRuntimeLacksIsRefused(t *testing.T) {
	k := testKubelet(t)
	k.runtime = &runtime{RuntimeServiceClient: plainRuntime{}}
	pod := parsePod(t, "spec: {hostUsers: false}")
	if _, err := (&worker{kubelet: k}).runtimeHandler(t.Context(), pod); err == nil {
		t.Error("hostUsers: false was accepted")
	}
	if err := k.runtime.checkSELinux(t.Context(), &cri.SELinuxOption{Level: "s0:c1"}); err == nil {
		t.Error("an SELinux level was accepted")
	}
	for mode, refused := range map[corev1.RecursiveReadOnlyMode]bool{corev1.RecursiveReadOnlyEnabled: true, corev1.RecursiveReadOnlyIfPossible: false} {
		on, err := k.runtime.recursiveReadOnly(t.Context(), "", &corev1.VolumeMount{ReadOnly: true, RecursiveReadOnly: &mode})
		if on || (err != nil) != refused {
			t.Errorf("recursiveReadOnly %s: %t, %v", mode, on, err)
		}
	}
}

func TestHostname(t *testing.T) {
	for spec, want := range map[string]string{
		"{hostname: h, subdomain: s, setHostnameAsFQDN: true}":                               "h.s.shop.svc.cluster.local",
		"{hostname: h, subdomain: s, hostnameOverride: other.example}":                       "other.example",
		"{hostname: " + strings.Repeat("h", 60) + ", subdomain: s, setHostnameAsFQDN: true}": "",
	} {
		if c, err := testKubelet(t).sandboxConfig(parsePod(t, "spec: "+spec), 0); c.GetHostname() != want || (err != nil) != (want == "") {
			t.Errorf("%s: %q, %v; want %q", spec, c.GetHostname(), err, want)
		}
	}
}

func TestSubPathExpr(t *testing.T) {
	var env podenv.Vars
	env.Set("POD", "p")
	env.Set("EMPTY", "")
	env.Set("UP", "..")
	for expr, want := range map[string]string{"logs/$(POD)": "logs/p", "logs/$(EMPTY)": "", "$(UNSET)": "", "a/$(UP)/b": ""} {
		got, err := subPathOf(&corev1.VolumeMount{SubPathExpr: expr}, &env)
		if (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%s: %q, %v", expr, got, err)
		}
	}
}

func TestSandboxWithoutUserNamespaceIsReplaced(t *testing.T) {
	pod := parsePod(t, "spec: {hostUsers: false, containers: [{name: a}], ephemeralContainers: [{name: debug}]}")
	for _, tc := range []struct {
		start     string
		has, want bool
	}{{"a", false, true}, {"a", true, false}, {"debug", false, false}} {
		p := &plan.Plan{Start: []plan.Start{{Spec: containerSpec(pod, tc.start)}}}
		if got := needsUserNamespace(pod, &plan.Observed{Sandbox: &plan.Sandbox{UserNamespace: tc.has}}, p); got != tc.want {
			t.Errorf("%+v: got %t", tc, got)
		}
	}
}

func TestSeccompDefault(t *testing.T) {
	k := testKubelet(t)
	for on, want := range map[bool]cri.SecurityProfile_ProfileType{false: cri.SecurityProfile_Unconfined, true: cri.SecurityProfile_RuntimeDefault} {
		k.Policy.SeccompDefault = on
		unset, unconfined := k.seccomp(nil), k.seccomp(&corev1.SeccompProfile{Type: corev1.SeccompProfileTypeUnconfined})
		if unset.ProfileType != want || unconfined.ProfileType != cri.SecurityProfile_Unconfined {
			t.Errorf("with SeccompDefault %v, no profile gives %v and Unconfined gives %v", on, unset, unconfined)
		}
	}
}

func TestContainersOfAPodShareTheirSELinuxLevel(t *testing.T) {
	pod, other := &corev1.Pod{}, &corev1.Pod{}
	pod.UID, other.UID = "one", "two"
	plain, sidecar := withPodLevel(nil, pod), withPodLevel(&cri.SELinuxOption{Type: "spc_t"}, pod)
	if plain.Level == "" || sidecar.Level != plain.Level || sidecar.Type != "spc_t" || withPodLevel(nil, other).Level == plain.Level {
		t.Errorf("the pod has %v and %v, and another has %v", plain, sidecar, withPodLevel(nil, other))
	}
	pod.Spec.SecurityContext = &corev1.PodSecurityContext{SELinuxOptions: &corev1.SELinuxOptions{Level: "s0:c1"}}
	for own, want := range map[string]string{"": "s0:c1", "s0:c2": "s0:c2"} {
		if got := withPodLevel(&cri.SELinuxOption{Type: "spc_t", Level: own}, pod).Level; got != want {
			t.Errorf("a container with the level %q gets %s, want %s", own, got, want)
		}
	}
}
