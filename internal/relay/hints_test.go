package relay

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

const root = "../.."

// TestEveryKindHasAHint: the kind of a problem.Error gives the relay its reason. Code that makes such an error gives it a hint. The
// hints of the other reasons are checked by TestEveryReasonHasAHint, TestReadiness, and TestEveryErrorHasAHint in package sink.
func TestEveryKindHasAHint(t *testing.T) {
	t.Parallel()
	files, made := token.NewFileSet(), 0
	for _, dir := range []string{"slot", "checkpoint", "internal/relay", "internal/wire", "internal/source/startup", "internal/record/rows", "internal/relay/snapshot", "internal/source/topology", "internal/source/cleanup", "internal/record/tablecheck", "internal/relay/poll"} {
		must.OK(t, filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for _, declaration := range file.Decls {
				all, bare := errorsIn(declaration)
				made += all
				for _, at := range bare {
					t.Errorf("%s: the error has no hint", files.Position(at))
				}
			}
			return nil
		}))
	}
	if made == 0 {
		t.Error("no error was found in the code")
	}
}

// errorsIn counts the errors with a kind that a declaration makes. bare are those without a hint, unless it assigns hints afterwards.
func errorsIn(declaration ast.Decl) (all int, bare []token.Pos) {
	assigns := false
	ast.Inspect(declaration, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for _, to := range n.Lhs {
				assigns = assigns || lastName(to) == "Fix"
			}
		case *ast.CompositeLit:
			fields := make(map[string]ast.Expr)
			for _, element := range n.Elts {
				if field, ok := element.(*ast.KeyValueExpr); ok {
					fields[lastName(field.Key)] = field.Value
				}
			}
			if lastName(n.Type) != "Error" || fields["Kind"] == nil {
				break
			}
			all++
			if fields["Fix"] == nil {
				bare = append(bare, n.Pos())
			}
		}
		return true
	})
	if assigns {
		return all, nil
	}
	return all, bare
}

// lastName is b of a.b, and of b.
func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.Ident:
		return e.Name
	}
	return ""
}
