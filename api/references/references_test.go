package references

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestOfPod(t *testing.T) {
	for text, want := range map[string]string{
		`spec: {volumes: [{emptyDir: {}}, {rbd: {}}, {projected: {sources: [{downwardAPI: {}}]}}]}`: "[]",
		`spec: {serviceAccountName: a, imagePullSecrets: [{name: b}]}`:                              "[{serviceaccounts a} {secrets b}]",
		`spec: {initContainers: [{envFrom: [{secretRef: {name: a}}, {configMapRef: {name: b}}]}]}`:  "[{secrets a} {configmaps b}]",
		`spec: {ephemeralContainers: [{env: [{}, {valueFrom: {secretKeyRef: {name: a}}}]}]}`:        "[{secrets a}]",
		`spec: {volumes: [{csi: {driver: a, nodePublishSecretRef: {name: b}}}]}`:                    "[{secrets b} {csidrivers a}]",
		`{metadata: {name: web}, spec: {volumes: [{name: data, ephemeral: {}}]}}`:                   "[{persistentvolumeclaims web-data}]",
		`spec: {volumes: [{projected: {sources: [{configMap: {name: a}}, {podCertificate: {}}]}}]}`: "[{configmaps a} {podcertificaterequests }]",

		`{spec: {resourceClaims: [{name: a}]},
		  status: {resourceClaimStatuses: [{name: b, resourceClaimName: b1}, {name: a, resourceClaimName: a1}]}}`: "[{resourceclaims a1}]",
	} {
		var pod corev1.Pod
		if err := yaml.UnmarshalStrict([]byte(text), &pod); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(OfPod(&pod)); got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}

func TestSecretsOf(t *testing.T) {
	for text, want := range map[string]string{
		`csi: {nodeStageSecretRef: {name: a, namespace: b}, controllerPublishSecretRef: {name: c, namespace: b}}`: "[{a b}]",
		`{claimRef: {namespace: b}, azureFile: {secretName: a}}`:                                                  "[{a b}]",
		`iscsi: {}`: "[]",
	} {
		var volume corev1.PersistentVolume
		if err := yaml.UnmarshalStrict([]byte(text), &volume.Spec); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(SecretsOf(&volume)); got != want {
			t.Errorf("%s: %s, want %s", text, got, want)
		}
	}
}
