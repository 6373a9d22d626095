package registry

import (
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
)

// none is the text of an empty cell.
const none = "<none>"

var (
	nameColumn = metav1.TableColumnDefinition{Name: "Name", Type: "string", Format: "name", Description: metav1.ObjectMeta{}.SwaggerDoc()["name"]}
	ageColumn  = column("Age", metav1.ObjectMeta{}.SwaggerDoc()["creationTimestamp"])
)

func column(name, description string) metav1.TableColumnDefinition {
	return metav1.TableColumnDefinition{Name: name, Type: "string", Description: description}
}

func numberColumn(name, description string) metav1.TableColumnDefinition {
	return metav1.TableColumnDefinition{Name: name, Type: "integer", Description: description}
}

// wide marks a column that only `kubectl get -o wide` shows.
func wide(c metav1.TableColumnDefinition) metav1.TableColumnDefinition {
	c.Priority = 1
	return c
}

// templateColumns describe the pods of a workload; templateCells are their values.
var templateColumns = []metav1.TableColumnDefinition{
	wide(column("Containers", "Names of each container in the template.")),
	wide(column("Images", "Images referenced by each container in the template.")),
}

func templateCells(template *corev1.PodTemplateSpec) []any {
	var names, images []string
	for _, c := range template.Spec.Containers {
		names = append(names, c.Name)
		images = append(images, c.Image)
	}
	return []any{strings.Join(names, ","), strings.Join(images, ",")}
}

// age formats the time since t, as in "5d" or "3h12m".
func age(t, now time.Time) string {
	if t.IsZero() {
		return "<unknown>"
	}
	return duration.HumanDuration(now.Sub(t))
}

// firstThree joins a list of any length into a cell of bounded width.
func firstThree(list []string, empty string) string {
	const shown = 3
	switch {
	case len(list) == 0:
		return empty
	case len(list) > shown:
		return fmt.Sprintf("%s + %d more...", strings.Join(list[:shown], ","), len(list)-shown)
	}
	return strings.Join(list, ",")
}

// or returns the first of its arguments that is not empty.
func or(values ...string) string {
	for _, v := range values {
		if v != "" {
			return v
		}
	}
	return ""
}

// nameAndAge returns the cells of a resource that has only these two columns.
func nameAndAge(obj Object, now time.Time) []any {
	return []any{obj.GetName(), age(obj.GetCreationTimestamp().Time, now)}
}
