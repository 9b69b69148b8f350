package stored

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"slices"
	"strconv"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestEveryReasonHasAKind reads the constants from the source of package checkpoint, so it sees a new one.
func TestEveryReasonHasAKind(t *testing.T) {
	t.Parallel()
	file, err := parser.ParseFile(token.NewFileSet(), "../../../checkpoint/gap.go", nil, parser.SkipObjectResolution)
	must.OK(t, err)
	var reasons []string
	for _, decl := range file.Decls {
		block, ok := decl.(*ast.GenDecl)
		if !ok || block.Tok != token.CONST || !slices.ContainsFunc(block.Specs, func(s ast.Spec) bool { return s.(*ast.ValueSpec).Names[0].Name == "SlotMissing" }) {
			continue
		}
		for _, spec := range block.Specs {
			reason, err := strconv.Unquote(spec.(*ast.ValueSpec).Values[0].(*ast.BasicLit).Value)
			must.OK(t, err)
			reasons = append(reasons, reason)
		}
	}
	slices.Sort(reasons)
	if known := slices.Sorted(maps.Keys(gapKinds)); !slices.Equal(known, reasons) {
		t.Errorf("kinds exist for %q, want %q", known, reasons)
	}
}
