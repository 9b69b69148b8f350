package surface

import (
	"errors"
	"flag"
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the lists in testdata")

const (
	module = "github.com/walpost/walpost/"
	root   = "../.."
)

// foreign declares how encoding/json writes the types of other modules that occur in an output.
var foreign = map[string]string{
	"time":                       "type Time string; type Duration int64",
	"encoding/json":              "type RawMessage any",
	"github.com/jackc/pglogrepl": "type LSN uint64",
}

// source is the product's code with its types. Reflection would not reach the anonymous structs that
// commands print. Other modules are not loaded, because that would need the compiler, so their types
// are invalid here.
type source struct {
	fset     *token.FileSet
	info     *types.Info
	packages map[string]*types.Package
	files    map[string][]*ast.File // by the package's folder
	err      error
}

var loaded = sync.OnceValue(func() *source {
	s := &source{
		fset: token.NewFileSet(), info: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}},
		packages: map[string]*types.Package{}, files: map[string][]*ast.File{},
	}
	for _, folder := range []string{"cmd/walpost", "outbox/outboxkafka", "outbox/outboxotel", "outbox/outboxprom"} {
		_, _ = s.Import(module + folder) // s.err has the error
	}
	return s
})

func load(t *testing.T) *source {
	t.Helper()
	s := loaded()
	if s.err != nil {
		t.Fatal(s.err)
	}
	return s
}

// Import implements types.Importer.
func (s *source) Import(name string) (*types.Package, error) {
	if p := s.packages[name]; p != nil {
		return p, nil
	}
	var files []*ast.File
	parse := func(file string, text any) {
		f, err := parser.ParseFile(s.fset, file, text, parser.SkipObjectResolution)
		files, s.err = append(files, f), errors.Join(s.err, err)
	}
	if folder, ours := strings.CutPrefix(name, module); ours {
		dir, err := build.ImportDir(filepath.Join(root, folder), 0)
		s.err = errors.Join(s.err, err)
		for _, file := range dir.GoFiles {
			parse(filepath.Join(dir.Dir, file), nil)
		}
		s.files[folder] = files
	} else if text := foreign[name]; text != "" {
		parse(name, "package "+path.Base(name)+"; "+text)
	} else {
		return nil, errors.New("another module")
	}
	if s.err != nil {
		return nil, s.err
	}
	// Every use of another module is an error. The compiler reports the real ones.
	config := types.Config{Importer: s, Error: func(error) {}}
	s.packages[name], _ = config.Check(name, s.fset, files, s.info)
	return s.packages[name], nil
}

// inspect visits the nodes of a package, with the name of the function that contains each.
func (s *source) inspect(folder string, visit func(function string, n ast.Node)) {
	for _, file := range s.files[folder] {
		for _, declaration := range file.Decls {
			var function string
			if f, ok := declaration.(*ast.FuncDecl); ok {
				if function = f.Name.Name; f.Recv != nil {
					function = strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + function
				}
			}
			for n := range ast.Preorder(declaration) {
				visit(function, n)
			}
		}
	}
}
