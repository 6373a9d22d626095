package support

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestRedact(t *testing.T) {
	r := &redactor{}
	r.learn("a \"known\" hunter2\nits second line, hunter2\n")
	r.seal()
	for _, text := range []string{
		`err="open https://user:hunter2@example.com/x: refused"`,
		`"HTTPS_PROXY=user:hun/ter@hunter2@proxy:3128"`,
		`password=hunter2 next=1`,
		`msg="login" api_key="with space hunter2"`,
		`{"clientSecret": "hunter2", "other": 1}`,
		`{"message": "got {\"token\":\"hunter2\"}"}`,
		`token: ['hunter2']`,
		`GET /a?X-Amz-Signature=hunter2&b=1`,
		`Authorization: Bearer hunter2hunter2`,
		`xebec join --token hunter2`,
		`rejected abcdef.hunter2abcdefghi.` + strings.Repeat("0f", 32),
		`eyJhbGciOi.hunter2.c2ln`,
		`XEBEC-RECOVERY-hunter2-ABCD`,
		`post https://hooks.slack.com/services/T0/hunter2 failed`,
		`key QmFzZTYhunter2IGlzIHRoZSBGb3JtIE9mIEtleXMgQUJD=`,
		"-----BEGIN EC PRIVATE KEY-----\nMHcCAQEE\nhunter2==\n-----END EC PRIVATE KEY-----\n",
		`{"pem": "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\n"}`,
		`{"message": "said a \"known\" hunter2"}`,
		`quoted its second line, hunter2`,
	} {
		got := r.redact([]byte(text))
		if strings.Contains(string(got), "hunter2") || !strings.Contains(string(got), redacted) || json.Valid([]byte(text)) && !json.Valid(got) {
			t.Errorf("%s\nbecame %s", text, got)
		}
	}
	for _, text := range []string{
		`level=WARN msg="pod sync failed" key=default/web err="secret \"db\" not found"` + "\n",
		`{"secretName": "db", "automountServiceAccountToken": true, "secret": {`,
		"containerd://" + strings.Repeat("3f2a9c1d", 8) + " web@sha256:" + strings.Repeat("ab", 32),
		"/var/lib/kubelet/pods/volumes/kubernetes/projected/RequiredDuringSchedulingIgnoredDuringExecution",
		`Get "https://10.0.0.11:6443/readyz?timeout=10s": connection refused`,
	} {
		if got := r.redact([]byte(text)); string(got) != text {
			t.Errorf("%s\nbecame %s", text, got)
		}
	}
}

func TestProbeAndHookMessagesAreRemoved(t *testing.T) {
	for _, start := range []string{"Liveness probe failed", "Startup probe errored and resulted in unknown state", "Readiness probe warning", "PreStopHook failed"} {
		got := redactLine(`"message": "` + start + `: command \"cli -a hunter2\" ended:\nhunter2",`)
		if want := `"message": "` + start + `: [REDACTED]",`; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
