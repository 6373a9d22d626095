// Package expression evaluates the CEL expressions of admission control: the match conditions of
// webhooks and the expressions of admission policies.
//
// A [Compiler] compiles a set of related expressions, and an [Evaluation] computes their values for
// one admission request ([Change]). The language, function libraries and limits come from
// Kubernetes' published library; variables and error messages match its admission control. Cost is
// tracked at run time, and all expressions of an Evaluation share one budget.
package expression

import (
	"errors"
	"fmt"

	"github.com/google/cel-go/cel"
	celtypes "github.com/google/cel-go/common/types"
	celconfig "k8s.io/apiserver/pkg/apis/cel"
	apiservercel "k8s.io/apiserver/pkg/cel"
	"k8s.io/apiserver/pkg/cel/environment"
)

// Compiler reads expressions. Once it has read the last one, its methods may be called from any goroutine.
type Compiler struct {
	// With variables of their own, expressions have an environment of their own, too: own is the type of the variable "variables", and made has what was made of it.
	own       *apiservercel.DeclType
	known     *types
	made      map[Sees]*environment.EnvSet
	variables []variable
}

// variable is an expression with a name. The others use it as variables.NAME.
type variable struct {
	name    string
	program *Program
}

// New returns a Compiler of expressions that have no variables of their own.
func New() *Compiler { return &Compiler{} }

// NewComposed returns a Compiler of expressions that use others by name.
func NewComposed() *Compiler {
	return &Compiler{own: apiservercel.NewObjectType("kubernetes.variables", map[string]*apiservercel.DeclField{}), made: map[Sees]*environment.EnvSet{}}
}

func (c *Compiler) environment(sees Sees) (*cel.Env, error) {
	var set *environment.EnvSet
	var err error
	switch {
	case c.own == nil:
		set, err = environments[sees]()
	case c.made[sees] != nil:
		set = c.made[sees]
	default:
		set, err = base().Extend(environment.VersionedOptions{
			IntroducedVersion: always, EnvOptions: []cel.EnvOption{cel.Variable("variables", c.own.CelType())}, DeclTypes: []*apiservercel.DeclType{c.own},
		})
		if err == nil {
			set, err = declare(set, sees, c.known)
		}
		c.made[sees] = set
	}
	if err != nil {
		return nil, err
	}
	return set.StoredExpressionsEnv(), nil
}

// Define gives an expression a name, by which those see it that are read later. It may be of any type.
func (c *Compiler) Define(name, text string, sees Sees) error {
	p, err := c.Compile(text, sees)
	c.own.Fields[name] = apiservercel.NewDeclField(name, declared(p.returns), true, nil, nil)
	c.variables = append(c.variables, variable{name, p})
	return err
}

// Program is an expression that has been read. One that could not be read says so again whenever it is evaluated.
type Program struct {
	text    string
	program cel.Program
	returns *cel.Type
	err     error
}

// Compile reads an expression that has to give one of some types; without any it may be every type.
func (c *Compiler) Compile(text string, sees Sees, returns ...*cel.Type) (*Program, error) {
	p := &Program{text: text}
	p.err = c.compile(p, sees, returns)
	return p, p.err
}

func (c *Compiler) compile(p *Program, sees Sees, returns []*cel.Type) error {
	env, err := c.environment(sees)
	if err != nil {
		return err
	}
	ast, issues := env.Compile(p.text)
	if issues.Err() != nil {
		return errors.New("compilation failed: " + issues.String())
	}
	if err := fits(ast.OutputType(), returns); err != nil {
		return err
	}
	p.returns = ast.OutputType()
	p.program, err = env.Program(ast, cel.InterruptCheckFrequency(celconfig.CheckFrequency))
	if err != nil {
		return fmt.Errorf("program instantiation failed: %w", err)
	}
	return nil
}

func fits(got *cel.Type, wanted []*cel.Type) error {
	for _, t := range wanted {
		if got.IsExactType(t) {
			return nil
		}
	}
	switch len(wanted) {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("must evaluate to %v but got %v", wanted[0], got)
	}
	return fmt.Errorf("must evaluate to one of %v but got %v", wanted, got)
}

var scalars = []*apiservercel.DeclType{
	apiservercel.AnyType, apiservercel.BoolType, apiservercel.BytesType, apiservercel.DoubleType, apiservercel.DurationType, apiservercel.IntType,
	apiservercel.NullType, apiservercel.StringType, apiservercel.TimestampType, apiservercel.UintType,
}

// declared is a type of the language as the type of a field. What has no such form can be anything.
func declared(t *cel.Type) *apiservercel.DeclType {
	if t == nil {
		return apiservercel.DynType
	}
	for _, s := range scalars {
		if t.IsExactType(s.CelType()) {
			return s
		}
	}
	switch of := t.Parameters(); {
	case t.Kind() == celtypes.ListKind && len(of) == 1:
		return apiservercel.NewListType(declared(of[0]), -1)
	case t.Kind() == celtypes.MapKind && len(of) == 2:
		return apiservercel.NewMapType(declared(of[0]), declared(of[1]), -1)
	}
	return apiservercel.DynType
}
