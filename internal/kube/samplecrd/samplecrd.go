// Package samplecrd generates large CustomResourceDefinitions for benchmarks and tests. Like those
// of operators that embed pod templates, their schemas are deep trees of documented fields.
package samplecrd

import (
	"fmt"
	"math/rand/v2"
	"strings"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// New returns the nth definition, which is always the same. Its schema has about 100 to 700 KB as
// JSON, 400 KB on average, and ten definitions share a group. An object with an empty spec is valid.
func New(n int) *apiextensionsv1.CustomResourceDefinition {
	g := generator{rand.New(rand.NewPCG(uint64(n), 0))}
	const bytesPerField = 290
	fields := (100_000 + n%7*100_000) / bytesPerField
	spec := g.object(fields * 9 / 10)
	spec.Properties["replicas"] = apiextensionsv1.JSONSchemaProps{Type: "integer", Default: &apiextensionsv1.JSON{Raw: []byte("1")}}
	spec.XValidations = apiextensionsv1.ValidationRules{{Rule: "self.replicas >= 0"}}
	group, plural := fmt.Sprintf("operator%d.example.com", n/10), fmt.Sprintf("sample%ds", n)
	return &apiextensionsv1.CustomResourceDefinition{
		TypeMeta:   metav1.TypeMeta{APIVersion: apiextensionsv1.SchemeGroupVersion.String(), Kind: "CustomResourceDefinition"},
		ObjectMeta: metav1.ObjectMeta{Name: plural + "." + group},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{
			Group: group, Scope: apiextensionsv1.ClusterScoped,
			Names: apiextensionsv1.CustomResourceDefinitionNames{Plural: plural, Kind: fmt.Sprintf("Sample%d", n)},
			Versions: []apiextensionsv1.CustomResourceDefinitionVersion{{
				Name: "v1", Served: true, Storage: true,
				Subresources: &apiextensionsv1.CustomResourceSubresources{Status: &apiextensionsv1.CustomResourceSubresourceStatus{}},
				Schema: &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: &apiextensionsv1.JSONSchemaProps{
					Type: "object", Properties: map[string]apiextensionsv1.JSONSchemaProps{"spec": spec, "status": g.object(fields / 10)},
				}},
			}},
		},
	}
}

type generator struct{ *rand.Rand }

var words = strings.Fields(`the a of to is if in for and not be this that when must pod container volume name selector
	label key value resource field optional defaults namespace secret node port path policy specified empty list`)

// object returns a schema with the given number of fields, counting those of nested objects.
func (g generator) object(fields int) apiextensionsv1.JSONSchemaProps {
	s := apiextensionsv1.JSONSchemaProps{Type: "object", Description: g.description(), Properties: map[string]apiextensionsv1.JSONSchemaProps{}}
	for fields > 0 {
		nested := g.IntN(fields/2 + 1)
		field := apiextensionsv1.JSONSchemaProps{Type: []string{"string", "integer", "boolean"}[g.IntN(3)], Description: g.description()}
		if nested > 0 {
			field = g.object(nested)
		}
		s.Properties[fmt.Sprint(words[g.IntN(len(words))], len(s.Properties))] = field
		fields -= 1 + nested
	}
	return s
}

func (g generator) description() string {
	text := make([]string, 42)
	for i := range text {
		text[i] = words[g.IntN(len(words))]
	}
	return strings.Join(text, " ")
}
