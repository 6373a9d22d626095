package configfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/apis/audit/install"
	"k8s.io/apiserver/pkg/apis/audit/validation"
)

// asSaved returns a text in the forms in which editors and shells save it.
func asSaved(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	forms := map[string]string{"plain": text, "BOM": "\ufeff" + text, "CRLF": crlf, "CR": strings.ReplaceAll(text, "\n", "\r")}
	for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
		for _, bom := range []unicode.BOMPolicy{unicode.UseBOM, unicode.IgnoreBOM} {
			encoding := unicode.UTF16(order, bom)
			forms[fmt.Sprint(encoding)], _ = encoding.NewEncoder().String(crlf)
		}
	}
	return forms
}

const header = "apiVersion: audit.k8s.io/v1\nkind: Policy\n"

func decodePolicy(text string) string {
	scheme := runtime.NewScheme()
	install.Install(scheme)
	p, ignored, err := Decode([]byte(text), scheme, validation.ValidatePolicy)
	if err != nil {
		return "error: " + err.Error()
	}
	if len(ignored) > 0 || len(p.Rules) == 0 {
		return fmt.Sprint("ignored: ", errors.Join(ignored...))
	}
	return fmt.Sprint(p.Rules[len(p.Rules)-1].Users)
}

func TestDecode(t *testing.T) {
	for text, want := range map[string]string{
		"---\n" + header + "rules:\n- level: None\n  users: [J\u00fcrg, b]\n---\n":                                       "[J\u00fcrg b]",
		header + "rules:\n- &r {level: None, users: [a]}\n- {<<: *r}\n":                                                  "[a]",
		`{"apiVersion": "audit.k8s.io/v1", "kind": "Policy",` + "\n\t" + `"rules": [{"level": "None", "users": ["a"]}]}`: "[a]",

		header + "rules:\n- level: None\n  Users: [a]\n":    `ignored: line 5: unknown key "Users": did you mean "users"?`,
		header + "rules:\n- level: None\n  colour: a\n":     `ignored: line 5: unknown key "colour": the keys here are level,`,
		header + "rules: []\nrules: [{level: None}]\n":      "ignored: line 3: rules is set again in line 4",
		header + "rules: [{level: None}]\n---\nrules: []\n": "ignored: line 5: only the first YAML document counts",
		header + "rules: [{level: None, users:secret}]\n":   `ignored: line 3: the colon after "users" needs a space after it`,
		header + "rules:\n- level: None\n  users: a, b\n":   "error: line 5: users must be a list",
		header + "rules:\n- level: None\n  users: [1000]\n": "error: line 5: an item of users must be a string",
		header + "rules:\n- None\n":                         "error: line 4: an item of rules must be a mapping",
		header + "omitManagedFields: \"true\"\n":            "error: line 3: omitManagedFields must be true or false",
		header + "rules:\n- level: None\n- level: All\n":    "error: line 5: rules[1].level: Unsupported value",
		header + "rules:\n- levle: None\n":                  "error: line 4: unknown key \"levle\": did you mean \"level\"?\nline 4: rules[0].level: Required",
		header + "rules:\n\t- level: None\n":                "error: yaml: line 4:",
		"rules: [secret]\n":                                 "error: the file must have the lines `apiVersion: audit.k8s.io/v1` and `kind: Policy`",
		"# nothing\n":                                       "error: the file must have the lines",
	} {
		for form, saved := range asSaved(text) {
			if got := decodePolicy(saved); !strings.HasPrefix(got, want) || strings.Contains(got, "secret") {
				t.Errorf("%q as %s: got %q, want %q", text, form, got, want)
			}
		}
	}
	if got, want := decodePolicy(header+"# J\xfcrg\n"), "error: line 3: the text is not UTF-8"; !strings.HasPrefix(got, want) {
		t.Errorf("Latin-1: got %q, want %q", got, want)
	}
}

func TestKubeconfig(t *testing.T) {
	const clusters = "clusters:\n- name: c\n  cluster: {server: 'https://hook.example.com', certificate-authority: ca.crt, tls-servername: x}\n"
	const context = "contexts: [{name: c, context: {cluster: c}}]\ncurrent-context: c\n"
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := write("ca.crt", "")
	for form, saved := range asSaved(clusters + context) {
		config, ignored, err := Kubeconfig(write("config", saved))
		if err != nil {
			t.Fatalf("%s: %v", form, err)
		}
		const want = `[line 3: unknown key "tls-servername": did you mean "tls-server-name"?]`
		if config.Host != "https://hook.example.com" || config.CAFile != ca || fmt.Sprint(ignored) != want {
			t.Errorf("%s: got the server %s, the CA %s and %v", form, config.Host, config.CAFile, ignored)
		}
	}
	for _, text := range []string{"", clusters} {
		if _, _, err := Kubeconfig(write("config", text)); err == nil || !strings.Contains(err.Error(), "current-context must name") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestReadConcatenatedFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bundle.crt")
	if err := os.WriteFile(path, []byte("\ufeffone\r\n\ufefftwo\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if text, err := Read(path); err != nil || string(text) != "one\ntwo\n" {
		t.Errorf("got %q, %v", text, err)
	}
}
