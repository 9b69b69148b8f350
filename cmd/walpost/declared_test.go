package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestDeclaredCommandsParse passes each declared command through the flag parser, also with all of a relay's flags.
func TestDeclaredCommandsParse(t *testing.T) {
	t.Parallel()
	relay := &given{source: source.Of(&config.Config{}), selectors: []givenFlag{{"table", " --table a.b"}}}
	for _, name := range relaySelectors {
		relay.selectors = append(relay.selectors, givenFlag{name, " --" + name + " 2"})
	}
	placeholder := regexp.MustCompile(`\b[A-Z]+\b`)
	root := newRootCommand(&app{})
	for _, declared := range walpost.Declared() {
		for _, c := range []walpost.Command{declared, relay.complete(declared)} {
			words := strings.Fields(placeholder.ReplaceAllString(strings.ReplaceAll(c.String(), "TYPE", "json"), "1"))
			cmd, args, err := root.Find(words[1:])
			if err == nil {
				cmd.InitDefaultHelpFlag()
				err = cmd.ParseFlags(args)
			}
			if err == nil {
				err = cmd.ValidateArgs(cmd.Flags().Args())
			}
			if err != nil || cmd.CommandPath() != "walpost "+c.Name() {
				t.Errorf("%s is parsed as %s: %v", c, cmd.CommandPath(), err)
			}
		}
	}
}

// TestCommandsAreDeclared fails for a command that is spelled out in a string, where it would escape the flag parser
// and lack the relay's flags.
func TestCommandsAreDeclared(t *testing.T) {
	t.Parallel()
	var names []string
	for _, cmd := range newRootCommand(&app{}).Commands() {
		names = append(names, cmd.Name())
	}
	command := `walpost (` + strings.Join(names, "|") + `)\b`
	spelled := regexp.MustCompile(`("|: )` + command + `|^` + command + `[a-z ]* --`)
	exempt := []string{
		"checkpoint/deprecated.go", "sink/wait.go", // exported constants
		"internal/source/setup/print.go", "internal/source/setup/migration.go", // comments in SQL
		"cmd/walpost/help.go", "internal/command/takeovercmd/next_commands.go", "internal/command/initcmd/takeover.go", // they repeat the user's own command line
	}
	for _, dir := range []string{"checkpoint", "cmd/walpost", "internal", "sink", "slot"} {
		must.OK(t, filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			name := strings.TrimPrefix(filepath.ToSlash(path), "../../")
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || slices.Contains(exempt, name) {
				return err
			}
			for _, text := range stringsOutsideHelp(t, path) {
				if spelled.MatchString(text) {
					t.Errorf("%s: use a command of internal/base/walpost in: %s", name, text)
				}
			}
			return nil
		}))
	}
}

// stringsOutsideHelp returns a file's string literals, except the help of commands, flags and options.
func stringsOutsideHelp(t *testing.T, path string) (texts []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
	must.OK(t, err)
	isHelp := func(e ast.Expr) bool {
		if field, ok := e.(*ast.SelectorExpr); ok {
			e = field.Sel
		}
		id, ok := e.(*ast.Ident)
		return ok && slices.Contains([]string{"Long", "Example", "Help", "StringVar", "BoolVar"}, id.Name)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.KeyValueExpr:
			return !isHelp(n.Key)
		case *ast.AssignStmt:
			return !isHelp(n.Lhs[0])
		case *ast.CallExpr:
			return !isHelp(n.Fun)
		case *ast.BasicLit:
			if text, err := strconv.Unquote(n.Value); err == nil {
				texts = append(texts, text)
			}
		}
		return true
	})
	return texts
}
