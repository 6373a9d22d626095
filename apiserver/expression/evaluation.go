package expression

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/google/cel-go/cel"
	celtypes "github.com/google/cel-go/common/types"
	"github.com/google/cel-go/common/types/ref"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/cel/common"
	"k8s.io/apiserver/pkg/cel/lazy"
	"k8s.io/apiserver/pkg/cel/library"
)

// Activation holds the values of the CEL variables for one admission request. The objects must have
// their kind set. A nil field is null in CEL.
type Activation struct {
	Object, OldObject runtime.Object
	Request           *admissionv1.AdmissionRequest // without the objects
	Namespace         *corev1.Namespace
	Params            runtime.Object
	User              user.Info
	Authorizer        authorizer.UnconditionalAuthorizer
}

// Evaluation evaluates expressions for one admission request. Each variable is computed once, on
// first use. It is not safe for concurrent use.
type Evaluation struct {
	ctx    context.Context // the request's; stored because variable callbacks get no context
	values map[string]any
	left   int64 // remaining cost budget; negative once it is exceeded
}

// ErrBudget means that the expressions together exceeded the cost budget. The remaining ones are
// not evaluated.
var ErrBudget = errors.New("validation failed due to running out of cost budget, no further validation rules will be run")

// Evaluate begins an evaluation. The budget is in the units of Kubernetes' limits
// (k8s.io/apiserver/pkg/apis/cel).
func (c *Compiler) Evaluate(ctx context.Context, about *Activation, budget int64) *Evaluation {
	e := &Evaluation{ctx: ctx, left: budget, values: map[string]any{
		"object": value(about.Object), "oldObject": value(about.OldObject), "params": value(about.Params),
		"request":         sync.OnceValue(func() ref.Val { return common.SchemalessTypedToVal(about.Request) }),
		"namespaceObject": sync.OnceValue(func() ref.Val { return common.SchemalessTypedToVal(about.Namespace) }),
	}}
	if about.Authorizer != nil {
		e.values["authorizer"] = library.NewAuthorizerVal(about.User, about.Authorizer)
		e.values["authorizer.requestResource"] = library.NewResourceAuthorizerVal(about.User, about.Authorizer, requested{about.Request})
	}
	if c.own != nil {
		e.values["variables"] = e.variables(c)
	}
	return e
}

// value returns a lazy CEL value for an object. Fields are converted only when they are accessed.
func value(obj runtime.Object) func() ref.Val {
	return sync.OnceValue(func() ref.Val {
		if o, ok := obj.(interface{ Whole() map[string]any }); ok { // a custom resource
			return celtypes.DefaultTypeAdapter.NativeToValue(o.Whole())
		}
		return common.SchemalessTypedToVal(obj)
	})
}

func (e *Evaluation) variables(c *Compiler) ref.Val {
	all := lazy.NewMapValue(c.own)
	for _, v := range c.variables {
		all.Append(v.name, func(*lazy.MapValue) ref.Val {
			if v.program.err != nil {
				return celtypes.NewErr("composited variable %q fails to compile: %v", v.name, v.program.err)
			}
			result, err := e.run(v.program)
			if err != nil {
				return celtypes.NewErr("composited variable %q fails to evaluate: %v", v.name, err)
			}
			return result
		})
	}
	return all
}

// Value evaluates an expression. After ErrBudget, all further calls fail.
func (e *Evaluation) Value(p *Program) (ref.Val, error) {
	if p.err != nil {
		return nil, fmt.Errorf("compilation error: %w", p.err)
	}
	if e.left < 0 {
		return nil, ErrBudget
	}
	result, err := e.run(p)
	switch {
	case e.left < 0:
		return nil, ErrBudget
	case err != nil:
		return nil, fmt.Errorf("expression '%v' resulted in error: %w", p.text, err)
	}
	return result, nil
}

func (e *Evaluation) run(p *Program) (ref.Val, error) {
	result, details, err := p.program.ContextEval(e.ctx, e.values)
	e.charge(details)
	return result, err
}

// charge subtracts an expression's cost from the budget. An unknown cost exhausts it.
func (e *Evaluation) charge(details *cel.EvalDetails) {
	if e.left < 0 {
		return
	}
	cost := uint64(math.MaxUint64)
	if details != nil && details.ActualCost() != nil {
		cost = *details.ActualCost()
	}
	if cost > uint64(e.left) {
		e.left = -1
		return
	}
	e.left -= int64(cost)
}

// All reports whether all conditions are true. A false condition decides the result even if others
// fail with an error.
func (e *Evaluation) All(conditions []*Program) (bool, error) {
	var errs []error
	for _, p := range conditions {
		result, err := e.Value(p)
		switch {
		case errors.Is(err, ErrBudget):
			return false, err
		case err != nil:
			errs = append(errs, err)
		case result == celtypes.False:
			return false, nil
		}
	}
	if len(errs) > 0 {
		return false, utilerrors.NewAggregate(errs)
	}
	return true, nil
}

// requested adapts an AdmissionRequest for authorizer.requestResource.
type requested struct{ *admissionv1.AdmissionRequest }

var _ library.Resource = requested{}

func (r requested) GetName() string        { return r.Name }
func (r requested) GetNamespace() string   { return r.Namespace }
func (r requested) GetSubresource() string { return r.SubResource }
func (r requested) GetResource() schema.GroupVersionResource {
	return schema.GroupVersionResource(*r.RequestResource)
}
