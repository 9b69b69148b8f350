package main

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestReferencePageOfReadiness fails when the code has a state or a reason of /readyz
// that the page lacks, or the page has a reason that the code lacks.
func TestReferencePageOfReadiness(t *testing.T) {
	t.Parallel()
	const source = "testdata/reference/readiness.md"
	page, err := os.ReadFile(source)
	must.OK(t, err)
	states, reasons, _ := strings.Cut(string(page), "\n## Reasons\n")
	for _, state := range relay.States {
		if !strings.Contains(states, "\n| `"+string(state)+"` | ") {
			t.Errorf("%s lacks the state %s", source, state)
		}
	}
	inCode := readinessReasons(t)
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| [^|]+ \\| [^|]+ \\|$").FindAllStringSubmatch(reasons, -1) {
		if inCode[row[1]] == "" {
			t.Errorf("%s: the reason %s is listed twice, or is not in the code", source, row[1])
		}
		if !health.Known(row[1]) {
			t.Errorf("the reason %s has no entry in internal/relay/health/codes.go", row[1])
		}
		delete(inCode, row[1])
	}
	for reason, at := range inCode {
		t.Errorf("%s: add the reason %s to %s, with its meaning and next step", at, reason, source)
	}
	comparePage(t, "readiness.md", "cmd/walpost/"+source+", checked against the code", string(page))
}

// forwardedReasons are expressions that only pass on a reason that is found elsewhere.
var forwardedReasons = []string{
	"reason", "t.reason", "kind.reason", "classify(err).reason", "holdReason(hold, waited)",
	"why.Reason", "r.Reason", "p.FailedReason", "w.reason", "is.Reason", "snapshot.Reason", "snapshot.State",
}

// readinessReasons finds the reasons in the source, each with one of its positions.
// They are plain strings, so there is no list to ask.
func readinessReasons(t *testing.T) map[string]string {
	t.Helper()
	fset := token.NewFileSet()
	constants := map[string]string{} // by package.name
	sites := map[ast.Expr]string{}   // with their package
	for _, dir := range []string{".", "../../internal/observe/admin", "../../internal/relay/health", "../../internal/relay", "../../internal/wire", "../../sink"} {
		names, err := filepath.Glob(filepath.Join(dir, "*.go"))
		must.OK(t, err)
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(fset, name, nil, parser.SkipObjectResolution)
			must.OK(t, err)
			for _, decl := range file.Decls {
				addConstants(constants, file.Name.Name, decl)
				for _, site := range reasonSites(file.Name.Name, decl) {
					sites[site] = file.Name.Name
				}
			}
		}
	}
	reasons := map[string]string{}
	for site, pkg := range sites {
		at, text := fset.Position(site.Pos()).String(), types.ExprString(unwrapped(site))
		if reason, err := strconv.Unquote(text); err == nil {
			reasons[reason] = at
		} else if reason := constants[pkg+"."+text] + constants[text]; reason != "" {
			reasons[cmp.Or(constants[reason], reason)] = at // a constant can repeat one of another package
		} else if !slices.Contains(forwardedReasons, text) {
			t.Errorf("%s: cannot tell which reason %s is: use a constant, or add it to forwardedReasons", at, text)
		}
	}
	delete(reasons, "")
	return reasons
}

func addConstants(constants map[string]string, pkg string, decl ast.Decl) {
	group, ok := decl.(*ast.GenDecl)
	if !ok || group.Tok != token.CONST {
		return
	}
	for _, spec := range group.Specs {
		spec := spec.(*ast.ValueSpec)
		for i, value := range spec.Values {
			if text, err := strconv.Unquote(types.ExprString(value)); err == nil {
				constants[pkg+"."+spec.Names[i].Name] = text
			} else if _, named := value.(*ast.SelectorExpr); named {
				constants[pkg+"."+spec.Names[i].Name] = types.ExprString(value)
			}
		}
	}
}

// unwrapped removes conversions such as string(x).
func unwrapped(e ast.Expr) ast.Expr {
	if call, ok := e.(*ast.CallExpr); ok && slices.Contains([]string{"string", "text"}, types.ExprString(call.Fun)) {
		return unwrapped(call.Args[0])
	}
	return e
}

// reasonSites returns the expressions in a declaration that can become the reason of /readyz.
func reasonSites(pkg string, decl ast.Decl) []ast.Expr {
	var sites, assigned []ast.Expr
	function, _ := decl.(*ast.FuncDecl)
	hasSnapshot := false // other types have a field Reason too
	ast.Inspect(decl, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			hasSnapshot = hasSnapshot || n.Name == "Snapshot" || n.Name == "snapshotOf" || n.Name == "readiness" || n.Name == "Process"
		case *ast.AssignStmt:
			for i, left := range n.Lhs {
				if strings.HasSuffix(types.ExprString(left), ".Reason") {
					assigned = append(assigned, n.Rhs[min(i, len(n.Rhs)-1)])
				}
			}
		case *ast.CompositeLit:
			sites = append(sites, reasonsOfLiteral(pkg, n)...)
		case *ast.CallExpr:
			if name := types.ExprString(n.Fun); pkg == "health" && (strings.HasSuffix(name, ".tell") || strings.HasSuffix(name, ".explain")) {
				sites = append(sites, n.Args[0])
			} else if pkg == "relay" && strings.HasSuffix(name, ".status.set") {
				sites = append(sites, n.Args[2])
			}
		case *ast.ReturnStmt:
			if function != nil && function.Name.Name == "holdReason" {
				sites = append(sites, n.Results...)
			}
		}
		return true
	})
	if hasSnapshot && (function == nil || function.Name.Name != "findPoison") { // findPoison fills a Poison
		return append(sites, assigned...)
	}
	return sites
}

func reasonsOfLiteral(pkg string, lit *ast.CompositeLit) []ast.Expr {
	if lit.Type == nil {
		return nil
	}
	name := types.ExprString(lit.Type)
	if !strings.Contains(name, ".") {
		name = pkg + "." + name
	}
	if !slices.Contains([]string{"relay.kind", "relay.Snapshot", "checkpoint.Trouble", "admin.readiness"}, name) {
		return nil
	}
	for i, element := range lit.Elts {
		field, keyed := element.(*ast.KeyValueExpr)
		if keyed && strings.EqualFold(types.ExprString(field.Key), "reason") {
			return []ast.Expr{field.Value}
		} else if !keyed && name == "relay.kind" && i == 2 {
			return []ast.Expr{element}
		}
	}
	return nil
}
