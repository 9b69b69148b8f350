package surface

import (
	"cmp"
	"go/ast"
	"go/types"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/surface"
)

// outputs names what each function prints as JSON. When a function moves, change its key and keep the name.
var outputs = map[string]string{
	"internal/command App.Say":                             "any message",
	"internal/command Session.Operate":                     "any operation",
	"internal/command App.PrintSteps":                      "any operation --plan",
	"internal/command App.PrintSQL":                        "any --print",
	"internal/command/checkcmd runCheck":                   "check",
	"internal/command/cleanupcmd printCleanup":             "cleanup",
	"internal/command/configcmd printConfig":               "config print",
	"internal/command/configcmd newConfigReferenceCommand": "config reference",
	"internal/command/configcmd newConfigValidateCommand":  "config validate",
	"internal/command/comparecmd printComparison":          "debezium compare",
	"internal/command/debeziumcmd explain":                 "debezium explain",
	"internal/command/takeovercmd printPlan":               "debezium takeover --plan",
	"internal/command/locatecmd printLocated":              "locate",
	"internal/command/drillcmd drillClean":                 "drill clean",
	"internal/command/drillcmd drillList":                  "drill list",
	"internal/command/drillcmd drillRun":                   "drill run",
	"internal/command/slotcmd printVerdict":                "guard",
	"internal/command/cleanupcmd listHolds":                "hold list",
	"internal/command/initcmd printSetup":                  "init",
	"internal/command/initcmd ProposeMapping":              "init (proposed mapping)",
	"internal/command/recovercmd printKafkaOnly":           "kafka-only",
	"internal/command/peekcmd printPeeked":                 "peek",
	"internal/command/quarantinecmd Selected.exportEvent":  "quarantine export",
	"internal/command/quarantinecmd printList":             "quarantine list",
	"internal/command/quarantinecmd showQuarantined":       "quarantine show",
	"internal/command/recovercmd recovering.print":         "recover --plan",
	"internal/command/replaycmd replayPlan.print":          "replay --plan",
	"internal/command/statuscmd printStatus":               "status",
	"internal/command/statuscmd printCursorStatus":         "status (poll)",
	"internal/command/statuscmd sharesStatus":              "status (shares)",
	"internal/command/verifycmd printVerified":             "verify",
	"internal/command/verifycmd CompareDays":               "verify --daily",
	"internal/command/verifycmd printConsumer":             "verify consumer",
	"cmd/walpost app.printVersion":                         "version",
	"sink printable":                                       "run --sink stdout",
}

// typed are the outputs whose type a call does not show: folder, type and the path to the value.
var typed = map[string][3]string{
	"/status.json":    {"internal/diagnose", "Status"},
	"/readyz":         {"internal/observe/admin", "readiness"},
	"config print":    {"internal/config", "Table", ".settings[].value[]"},
	"status (shares)": {"internal/command/statuscmd", "cursorReport", ".shares[]"},
}

func TestJSONPathsAreKept(t *testing.T) {
	t.Parallel()
	s := load(t)
	var entries []string
	for folder := range s.files {
		s.inspect(folder, func(function string, n ast.Node) {
			site := folder + " " + function
			name, registered := outputs[site]
			value := printed(n)
			if line, ok := n.(*ast.CompositeLit); ok && site == "sink printable" && strings.HasPrefix(types.ExprString(line.Type), "struct{") {
				value = line // the function returns it as any
			}
			if value == nil {
				return
			}
			if !registered {
				t.Errorf("%q prints JSON: add it to outputs", site)
			} else if typ := s.info.TypeOf(value); typ == nil || types.IsInterface(typ) {
				t.Errorf("%s: the type of the JSON output is unknown: pass a struct", s.fset.Position(n.Pos()))
			} else {
				entries = append(entries, paths(t, name+": ", typ)...)
			}
		})
	}
	for name, at := range typed {
		object := s.packages[module+at[0]].Scope().Lookup(at[1])
		if object == nil {
			t.Fatalf("%s has no type %s: correct typed", at[0], at[1])
		}
		entries = append(entries, paths(t, name+": "+at[2], object.Type())...)
	}
	surface.Keep(t, "testdata/json.txt", entries, *update)
}

// printed returns v if n is cli.WriteJSON(w, v), cli.WriteJSONLine(w, v) or json.NewEncoder(w).Encode(v).
func printed(n ast.Node) ast.Expr {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return nil
	}
	if f := types.ExprString(call.Fun); f == "cli.WriteJSON" || f == "cli.WriteJSONLine" || strings.HasPrefix(f, "json.NewEncoder(") && strings.HasSuffix(f, ").Encode") {
		return call.Args[len(call.Args)-1]
	}
	return nil
}

// paths lists the values that encoding/json writes for a type, each with its kind, as in ".gaps[].id number".
func paths(t *testing.T, path string, typ types.Type) (list []string) {
	if methods := types.NewMethodSet(types.NewPointer(typ)); methods.Lookup(nil, "MarshalJSON") != nil {
		t.Errorf("%s: %s has MarshalJSON, which hides its paths: print a plain struct", path, typ)
	} else if methods.Lookup(nil, "MarshalText") != nil {
		return []string{path + " string"}
	}
	switch u := typ.Underlying().(type) {
	case *types.Pointer:
		return paths(t, path, u.Elem())
	case *types.Slice:
		if types.Identical(u.Elem(), types.Typ[types.Byte]) {
			return []string{path + " base64"}
		}
		return paths(t, path+"[]", u.Elem())
	case *types.Map:
		return paths(t, path+".*", u.Elem())
	case *types.Interface:
		return []string{path + " any"}
	case *types.Struct:
		for i := range u.NumFields() {
			field := u.Field(i)
			tag := strings.Split(reflect.StructTag(u.Tag(i)).Get("json"), ",")
			switch {
			case field.Embedded() && tag[0] == "":
				list = append(list, paths(t, path, field.Type())...)
			case !field.Exported() || tag[0] == "-":
			case slices.Contains(tag[1:], "string"):
				list = append(list, path+"."+cmp.Or(tag[0], field.Name())+" string")
			default:
				list = append(list, paths(t, path+"."+cmp.Or(tag[0], field.Name()), field.Type())...)
			}
		}
		return list
	case *types.Basic:
		for info, kind := range map[types.BasicInfo]string{types.IsBoolean: "boolean", types.IsNumeric: "number", types.IsString: "string"} {
			if u.Info()&info != 0 {
				return []string{path + " " + kind}
			}
		}
	}
	t.Errorf("%s has the type %s: if that is from another module, declare it in foreign", path, typ)
	return nil
}
