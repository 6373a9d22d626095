// Package expression evaluates the CEL expressions of admission control: the match conditions of
// webhooks and the expressions of admission policies.
//
// A [Compiler] compiles a set of related expressions, and an [Evaluation] computes their values for
// one admission request ([Activation]). The language, function libraries and limits come from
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

// Compiler compiles CEL expressions. After the last one is compiled, it is safe for concurrent use.
type Compiler struct {
	// Expressions with composited variables need their own environments. own is the type of the
	// variable "variables", and envs caches the environments that declare it.
	own       *apiservercel.DeclType
	known     *types
	envs      map[Variables]*environment.EnvSet
	variables []variable
}

// variable is a composited variable: a named expression that others use as variables.NAME.
type variable struct {
	name    string
	program *Program
}

// New returns a Compiler for expressions without composited variables.
func New() *Compiler { return &Compiler{} }

// NewComposed returns a Compiler for expressions with composited variables; see Define.
func NewComposed() *Compiler {
	return &Compiler{own: apiservercel.NewObjectType("kubernetes.variables", map[string]*apiservercel.DeclField{}), envs: map[Variables]*environment.EnvSet{}}
}

func (c *Compiler) environment(vars Variables) (*cel.Env, error) {
	var set *environment.EnvSet
	var err error
	switch {
	case c.own == nil:
		set, err = environments[vars]()
	case c.envs[vars] != nil:
		set = c.envs[vars]
	default:
		set, err = base().Extend(environment.VersionedOptions{
			IntroducedVersion: always, EnvOptions: []cel.EnvOption{cel.Variable("variables", c.own.CelType())}, DeclTypes: []*apiservercel.DeclType{c.own},
		})
		if err == nil {
			set, err = declare(set, vars, c.known)
		}
		c.envs[vars] = set
	}
	if err != nil {
		return nil, err
	}
	return set.StoredExpressionsEnv(), nil
}

// Define adds a composited variable of any type. Only expressions that are compiled later can use
// it.
func (c *Compiler) Define(name, text string, vars Variables) error {
	p, err := c.Compile(text, vars)
	c.own.Fields[name] = apiservercel.NewDeclField(name, declared(p.returns), true, nil, nil)
	c.variables = append(c.variables, variable{name, p})
	return err
}

// Program is a compiled expression. If compilation failed, every evaluation returns that error.
type Program struct {
	text    string
	program cel.Program
	returns *cel.Type
	err     error
}

// Compile compiles an expression whose result must have one of the types in returns, or any type if
// returns is empty.
func (c *Compiler) Compile(text string, vars Variables, returns ...*cel.Type) (*Program, error) {
	p := &Program{text: text}
	p.err = c.compile(p, vars, returns)
	return p, p.err
}

func (c *Compiler) compile(p *Program, vars Variables, returns []*cel.Type) error {
	env, err := c.environment(vars)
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

// declared converts a CEL type to the declared type of a field. A type without such a form becomes
// dynamic.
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
