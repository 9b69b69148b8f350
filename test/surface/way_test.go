package surface

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// TestErrorsFillWay checks that the importable packages never set HintText without the deprecated field Way.
func TestErrorsFillWay(t *testing.T) {
	t.Parallel()
	s := load(t)
	hasWay := func(e ast.Expr) bool {
		typ := s.info.TypeOf(e)
		if typ == nil {
			return false
		}
		field, _, _ := types.LookupFieldOrMethod(typ, true, nil, "Way")
		return field != nil
	}
	filled := map[ast.Node]bool{}
	for folder := range s.files {
		if strings.HasPrefix(folder, "internal/") || strings.HasPrefix(folder, "cmd/") {
			continue
		}
		s.inspect(folder, func(function string, n ast.Node) {
			at := s.fset.Position(n.Pos())
			switch n := n.(type) {
			case *ast.CallExpr:
				if types.ExprString(n.Fun) == "withWay" {
					if address, ok := n.Args[0].(*ast.UnaryExpr); ok {
						filled[address.X] = true
					}
				}
			case *ast.CompositeLit:
				if hasWay(n) && hasKey(n, "HintText") && !hasKey(n, "Way") && !filled[n] {
					t.Errorf("%s: pass the error through withWay", at)
				}
			case *ast.AssignStmt:
				for _, target := range n.Lhs {
					if field, ok := target.(*ast.SelectorExpr); ok && field.Sel.Name == "HintText" && hasWay(field.X) && function != "Error.setHint" {
						t.Errorf("%s: use setHint", at)
					}
				}
			}
		})
	}
	if len(filled) == 0 {
		t.Error("found no error to check")
	}
}

func hasKey(literal *ast.CompositeLit, name string) bool {
	for _, element := range literal.Elts {
		if pair, ok := element.(*ast.KeyValueExpr); ok && types.ExprString(pair.Key) == name {
			return true
		}
	}
	return false
}
