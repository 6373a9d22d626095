package admission

import (
	"context"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/rand"

	"github.com/xebec-io/xebec/api/references"
)

const (
	tokenVolumePrefix = "kube-api-access-"
	tokenPath         = "/var/run/secrets/kubernetes.io/serviceaccount"
	// TokenSeconds is the lifetime of the token that is injected into every pod. The extra seven
	// seconds distinguish it from a token that a user requested explicitly.
	TokenSeconds = 60*60 + 7
)

func setServiceAccount(ctx context.Context, a *Attributes, cluster Cluster) error {
	pod := a.Object.(*corev1.Pod)
	if _, mirror := pod.Annotations[corev1.MirrorPodAnnotationKey]; mirror {
		if pod.Spec.ServiceAccountName != "" {
			return forbidden(a, "a mirror pod may not reference service accounts")
		}
		return nil
	}
	if pod.Spec.ServiceAccountName == "" {
		pod.Spec.ServiceAccountName = "default"
		pod.Spec.DeprecatedServiceAccount = "default"
	}
	found, err := cluster.Get(ctx, schema.GroupResource{Resource: "serviceaccounts"}, a.Namespace, pod.Spec.ServiceAccountName)
	if err != nil {
		return err
	}
	account, ok := found.(*corev1.ServiceAccount)
	if !ok {
		return forbidden(a, "error looking up service account %s/%s: serviceaccount %q not found", a.Namespace, pod.Spec.ServiceAccountName, pod.Spec.ServiceAccountName)
	}
	if len(pod.Spec.ImagePullSecrets) == 0 {
		pod.Spec.ImagePullSecrets = append([]corev1.LocalObjectReference(nil), account.ImagePullSecrets...)
	}
	automount := true
	// The pod's setting wins.
	for _, setting := range []*bool{account.AutomountServiceAccountToken, pod.Spec.AutomountServiceAccountToken} {
		if setting != nil {
			automount = *setting
		}
	}
	if automount {
		mountToken(&pod.Spec)
	}
	return nil
}

// limitSecrets restricts a pod to the secrets that its service account lists, if the account has
// the enforce-mountable-secrets annotation. A mirror pod may reference no secrets.
func limitSecrets(ctx context.Context, a *Attributes, cluster Cluster) error {
	pod, ok := a.Object.(*corev1.Pod)
	if !ok || a.Operation == Update && a.Subresource != "ephemeralcontainers" {
		return nil
	}
	account, holder := &corev1.ServiceAccount{}, "a mirror pod"
	if name := pod.Spec.ServiceAccountName; !metav1.HasAnnotation(pod.ObjectMeta, corev1.MirrorPodAnnotationKey) {
		found, err := cluster.Get(ctx, corev1.Resource("serviceaccounts"), a.Namespace, name)
		if err != nil {
			return err
		}
		if account, ok = found.(*corev1.ServiceAccount); !ok {
			return forbidden(a, "serviceaccount %q not found", name)
		}
		if limited, _ := strconv.ParseBool(account.Annotations["kubernetes.io/enforce-mountable-secrets"]); !limited {
			return nil
		}
		holder = "a pod of the service account " + name
	}
	for _, secret := range pod.Spec.ImagePullSecrets {
		if !slices.Contains(account.ImagePullSecrets, secret) {
			return forbidden(a, "%s may not pull images with the secret %q", holder, secret.Name)
		}
	}
	rest := *pod
	rest.Spec.ImagePullSecrets = nil
	for _, to := range references.OfPod(&rest) {
		if to.Resource == "secrets" && !slices.ContainsFunc(account.Secrets, func(s corev1.ObjectReference) bool { return s.Name == to.Name }) {
			return forbidden(a, "%s may not reference the secret %q", holder, to.Name)
		}
	}
	return nil
}

// mountToken mounts the token, the cluster's CA and the pod's namespace into every container that
// has no mount at the well-known path.
func mountToken(spec *corev1.PodSpec) {
	name := ""
	for _, v := range spec.Volumes {
		if strings.HasPrefix(v.Name, tokenVolumePrefix) {
			name = v.Name
			break
		}
	}
	exists := name != ""
	if !exists {
		name = tokenVolumePrefix + rand.String(5)
	}
	used := false
	for _, containers := range [][]corev1.Container{spec.InitContainers, spec.Containers} {
		for i := range containers {
			if c := &containers[i]; !mounts(c, tokenPath) {
				c.VolumeMounts = append(c.VolumeMounts, corev1.VolumeMount{Name: name, ReadOnly: true, MountPath: tokenPath})
				used = true
			}
		}
	}
	if used && !exists {
		spec.Volumes = append(spec.Volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{Projected: tokenSources()}})
	}
}

func mounts(c *corev1.Container, path string) bool {
	for _, m := range c.VolumeMounts {
		if m.MountPath == path {
			return true
		}
	}
	return false
}

func tokenSources() *corev1.ProjectedVolumeSource {
	mode, lifetime := corev1.ProjectedVolumeSourceDefaultMode, int64(TokenSeconds)
	return &corev1.ProjectedVolumeSource{
		DefaultMode: &mode,
		Sources: []corev1.VolumeProjection{
			{ServiceAccountToken: &corev1.ServiceAccountTokenProjection{Path: "token", ExpirationSeconds: &lifetime}},
			{ConfigMap: &corev1.ConfigMapProjection{
				LocalObjectReference: corev1.LocalObjectReference{Name: "kube-root-ca.crt"},
				Items:                []corev1.KeyToPath{{Key: "ca.crt", Path: "ca.crt"}},
			}},
			{DownwardAPI: &corev1.DownwardAPIProjection{Items: []corev1.DownwardAPIVolumeFile{{
				Path:     "namespace",
				FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: "metadata.namespace"},
			}}}},
		},
	}
}

func addDefaultTolerations(_ context.Context, a *Attributes, _ Cluster) error {
	pod := a.Object.(*corev1.Pod)
	tolerated := func(taint string) bool {
		for _, t := range pod.Spec.Tolerations {
			if (t.Key == taint || t.Key == "") && (t.Effect == corev1.TaintEffectNoExecute || t.Effect == "") {
				return true
			}
		}
		return false
	}
	var missing []corev1.Toleration
	for _, taint := range []string{corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable} {
		if !tolerated(taint) {
			seconds := int64(300)
			missing = append(missing, corev1.Toleration{Key: taint, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: &seconds})
		}
	}
	pod.Spec.Tolerations = append(pod.Spec.Tolerations, missing...)
	return nil
}
