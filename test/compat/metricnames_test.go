//go:build compat

package compat

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

const prometheusPackage = "github.com/prometheus/client_golang/prometheus"

// metric describes one definition.
type metric struct{ kind, help, pkg string }

// metricNames returns the metrics that the packages define, and the positions of definitions whose
// names it could not work out. It reads the source because scraping shows a metric with labels
// only after the event that it counts has happened.
//
// A definition is a literal of one of Prometheus' Opts types or a call of NewDesc. Its name may be
// built from constants, and from the parameters of a helper in the same package.
func metricNames(all []*packages.Package) (names map[string]*metric, unresolved []token.Position) {
	names = map[string]*metric{}
	for _, p := range all {
		if p.Imports[prometheusPackage] == nil {
			continue
		}
		source := newMetricSource(p)
		source.inspect(func(n ast.Node) {
			parts, ok := source.nameParts(n)
			if !ok {
				return
			}
			for _, args := range source.callsAround(n) {
				if name, ok := source.name(parts, args); ok {
					help, _ := source.evaluate(parts["Help"], args) // checkMetricsReference rejects an empty one
					names[name] = &metric{kind: source.kind(n), help: help, pkg: p.PkgPath}
				} else {
					unresolved = append(unresolved, p.Fset.Position(n.Pos()))
				}
			}
		})
	}
	return names, unresolved
}

// metricSource is a package, with an index of its functions and their calls.
type metricSource struct {
	*packages.Package
	functions map[types.Object]ast.Node // declarations, and literals that are assigned to a variable
	calls     map[types.Object][]*ast.CallExpr
}

// arguments are the constant string arguments of one call, by parameter.
type arguments map[types.Object]string

func newMetricSource(p *packages.Package) *metricSource {
	s := &metricSource{Package: p, functions: map[types.Object]ast.Node{}, calls: map[types.Object][]*ast.CallExpr{}}
	s.inspect(func(n ast.Node) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			s.functions[p.TypesInfo.Defs[n.Name]] = n
		case *ast.AssignStmt:
			name, isName := n.Lhs[0].(*ast.Ident)
			if literal, ok := n.Rhs[0].(*ast.FuncLit); ok && isName && n.Tok == token.DEFINE {
				s.functions[p.TypesInfo.ObjectOf(name)] = literal
			}
		case *ast.CallExpr:
			callee := typeutil.Callee(p.TypesInfo, n)
			s.calls[callee] = append(s.calls[callee], n)
		}
	})
	return s
}

func (s *metricSource) inspect(visit func(ast.Node)) {
	for _, file := range s.Syntax {
		for n := range ast.Preorder(file) {
			visit(n)
		}
	}
}

// nameParts returns the expressions for Namespace, Subsystem, Name and Help if n defines a metric.
func (s *metricSource) nameParts(n ast.Node) (map[string]ast.Expr, bool) {
	switch n := n.(type) {
	case *ast.CallExpr:
		if f := typeutil.StaticCallee(s.TypesInfo, n); f != nil && f.FullName() == prometheusPackage+".NewDesc" {
			return map[string]ast.Expr{"Name": n.Args[0], "Help": n.Args[1]}, true
		}
	case *ast.CompositeLit:
		kind := s.TypesInfo.TypeOf(n).String()
		if !strings.HasPrefix(kind, prometheusPackage+".") || !strings.HasSuffix(kind, "Opts") {
			break
		}
		fields := map[string]ast.Expr{}
		for _, element := range n.Elts {
			if field, ok := element.(*ast.KeyValueExpr); ok {
				fields[types.ExprString(field.Key)] = field.Value
			}
		}
		return fields, fields["Name"] != nil
	}
	return nil, false
}

// kind returns the type of the metric that n defines. NewDesc does not tell it.
func (s *metricSource) kind(n ast.Node) string {
	literal, ok := n.(*ast.CompositeLit)
	if !ok {
		return ""
	}
	name := strings.TrimPrefix(s.TypesInfo.TypeOf(literal).String(), prometheusPackage+".")
	return strings.ToLower(strings.TrimSuffix(name, "Opts"))
}

// callsAround returns the arguments of each call of the innermost function around n. Where there
// is no such call, it returns one empty set.
func (s *metricSource) callsAround(n ast.Node) []arguments {
	var innermost types.Object
	for f, body := range s.functions {
		if body.Pos() <= n.Pos() && n.End() <= body.End() && (innermost == nil || body.Pos() > s.functions[innermost].Pos()) {
			innermost = f
		}
	}
	if innermost == nil || len(s.calls[innermost]) == 0 {
		return []arguments{nil}
	}
	params := innermost.Type().Underlying().(*types.Signature).Params()
	var all []arguments
	for _, call := range s.calls[innermost] {
		args := arguments{}
		for i := range min(params.Len(), len(call.Args)) {
			if value, ok := s.evaluate(call.Args[i], nil); ok {
				args[params.At(i)] = value
			}
		}
		all = append(all, args)
	}
	return all
}

func (s *metricSource) name(parts map[string]ast.Expr, args arguments) (string, bool) {
	namespace, ok1 := s.evaluate(parts["Namespace"], args)
	subsystem, ok2 := s.evaluate(parts["Subsystem"], args)
	name, ok3 := s.evaluate(parts["Name"], args)
	return prometheus.BuildFQName(namespace, subsystem, name), ok1 && ok2 && ok3
}

// evaluate returns the value of a string expression. A missing expression is the empty string.
func (s *metricSource) evaluate(e ast.Expr, args arguments) (string, bool) {
	if e == nil {
		return "", true
	}
	if value := s.TypesInfo.Types[e].Value; value != nil && value.Kind() == constant.String {
		return constant.StringVal(value), true
	}
	switch e := e.(type) {
	case *ast.Ident:
		value, ok := args[s.TypesInfo.Uses[e]]
		return value, ok
	case *ast.BinaryExpr:
		left, ok1 := s.evaluate(e.X, args)
		right, ok2 := s.evaluate(e.Y, args)
		return left + right, ok1 && ok2 && e.Op == token.ADD
	}
	return "", false
}
