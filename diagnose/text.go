package diagnose

import (
	"fmt"
	"strings"

	"github.com/xebec-io/xebec/internal/plaintext"
)

// maxText bounds a sentence or a line of evidence, in bytes.
const maxText = 600

// clean makes text from the cluster one line that cannot drive a terminal.
func clean(text string) string {
	text = strings.TrimSpace(text)
	if len(text) > maxText {
		text = strings.ToValidUTF8(text[:maxText], "") + "..."
	}
	return plaintext.Escape(strings.NewReplacer("\n", " ", "\t", " ").Replace(text))
}

// cleanAll also drops empty lines.
func cleanAll(lines []string) (cleaned []string) {
	for _, line := range lines {
		if line = clean(line); line != "" {
			cleaned = append(cleaned, line)
		}
	}
	return cleaned
}

func cleanObject(o Object) Object {
	return Object{clean(o.Group), clean(o.Kind), clean(o.Namespace), clean(o.Name)}
}

// cleanError is an error whose text may come from the cluster.
type cleanError struct{ error }

func (e cleanError) Error() string { return clean(e.error.Error()) }
func (e cleanError) Unwrap() error { return e.error }

// kubectl returns a command about an object. Its name follows its kind, so it is never taken for a
// flag.
func kubectl(verb string, o Object, flags ...string) string {
	kind := strings.ToLower(o.Kind)
	if o.Group != "" && resourceNamed(o.Group, o.Kind) == nil {
		kind += "." + o.Group
	}
	return kubectlIn(o.Namespace, append(append(strings.Fields(verb), strings.TrimLeft(kind, "-")+"/"+o.Name), flags...)...)
}

// edit returns the command that leads to the fix of a workload. Pods and Jobs have to be replaced.
func edit(workload Object) string {
	if workload.Kind == "Pod" || workload.Kind == "Job" {
		return kubectl("get", workload, "-o", "yaml")
	}
	return kubectl("edit", workload)
}

func kubectlIn(namespace string, words ...string) string {
	if namespace != "" {
		words = append([]string{"-n", namespace}, words...)
	}
	return plaintext.Command(append([]string{"kubectl"}, words...)...)
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// some lists the first few of many names.
func some(names []string) string {
	const shown = 8
	switch {
	case len(names) == 0:
		return "none"
	case len(names) > shown:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// sentence ends a component's message with one period.
func sentence(text string) string { return strings.TrimRight(text, ". ") + "." }

func containsAny(text string, parts ...string) bool {
	for _, part := range parts {
		if strings.Contains(text, part) {
			return true
		}
	}
	return false
}
