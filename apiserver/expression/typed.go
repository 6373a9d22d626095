package expression

import (
	apiservercel "k8s.io/apiserver/pkg/cel"
	"k8s.io/apiserver/pkg/cel/openapi"
	"k8s.io/kube-openapi/pkg/validation/spec"
)

// NewTyped returns a Compiler that knows the schemas of object and params, so that it detects
// unknown fields. It is only for type-checking warnings: evaluation is untyped, because one policy
// may match several kinds. The schemas must not contain references. A nil schema means dynamic.
func NewTyped(object, params *spec.Schema) *Compiler {
	c := NewComposed()
	c.known = &types{object: typeOf("object", object), params: typeOf("params", params)}
	return c
}

func typeOf(name string, s *spec.Schema) *apiservercel.DeclType {
	if s == nil {
		return nil
	}
	t := openapi.SchemaDeclType(s, true)
	if t == nil {
		return nil
	}
	return t.MaybeAssignTypeName("kubernetes." + name)
}

// Misfit type-checks an expression. It returns the compiler's messages, or "" if there are none.
func (c *Compiler) Misfit(text string, vars Variables) (string, error) {
	env, err := c.environment(vars)
	if err != nil {
		return "", err
	}
	if _, issues := env.Compile(text); issues.Err() != nil {
		return issues.String(), nil
	}
	return "", nil
}
