package relay

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// followedBy names, for each reason that can hold or end the relay, the test that brings its cause about, does what the
// hint says, and sees events flow again. Not each of them waits until the relay shows the reason: some last only for a moment.
// A test is in test/e2e, unless a directory stands before its name.
var followedBy = map[string]string{
	"another_program":       "TestAnotherProgramHasTheSlot",
	"another_server":        "TestTwoServersBehindOneName",
	"checkpoint_denied":     "TestI9CheckpointDenied",
	"copy":                  "TestOriginalIsTold",
	"foreign_history":       "TestAnotherClusterIsAskedAbout",
	"gap":                   "TestI9SlotGoneIsAGap",
	"kafka_connecting":      "TestKafkaComesLate",
	"kafka_moved":           "sink/TestI9MovedWhileOursRuns",
	"kafka_refuses":         "TestKafkaSecurity",
	"kafka_silent":          "TestBrokerOutages",
	"kafka_throttled":       "TestThrottled",
	"kafka_unreachable":     "TestKafkaDown",
	"mapping":               "TestPayloadColumnDropped",
	"newer_primary":         "TestNewestPrimary",
	"not_permitted":         "TestSnapshotRowSecurity",
	"only_printed":          "TestOnlyPrinted",
	"open_transaction":      "TestGapWaitsForATransaction",
	"other_template":        "TestSharesOfAnotherTemplate",
	"partition_unavailable": "TestPartitionWithoutLeader",
	"poison":                "TestLargePayloads",
	"postgres_refuses":      "TestWrongPassword",
	"postgres_silent":       "TestHalfOpenConnection",
	"postgres_unreachable":  "TestConnectionCut",
	"publication":           "TestHintPastAMissingPublication",
	"quarantine":            "TestI2QuarantineOff",
	"recovering":            "TestKill9InTheMiddle",
	"registry_unreachable":  "internal/debezium/registry/TestRegistryAway",
	"server_setting":        "TestSnapshotFreeSlots",
	"slot_lost":             "TestSlotLost",
	"slot_missing":          "TestI9SlotGoneIsAGap",
	"slot_unfit":            "TestUnfitSlot",
	"stale_primary":         "TestNewestPrimary",
	"standby_behind":        "TestStandbyIsCutOff",
	"standby_missing":       "TestSynchronizedStandbyAway",
	"synchronous_standby":   "TestTakenForASynchronousStandby",
	"table":                 "TestI9UnloggedPartition",
	"table_locked":          "TestTableLocked",
	"taken_over":            "TestZombie",
	"template_taken_back":   "TestI2TemplateTakenBack",
	"topic_missing":         "TestTopicMissing",
	"two_primaries":         "TestTwoPrimaries",
	"unsendable_row":        "test/hostile/TestPassingAnUnprintableRow",
	"waiting_for_slot":      "TestTakeover",
}

// nothingToFollow are the reasons whose hints name no step that a test could take.
var nothingToFollow = map[string]string{
	"decode":       "no real server sends such a message; the hint asks for a report",
	"protocol":     "the same",
	"unexpected":   "the cause is not known; the hint asks for a report",
	"stream_ended": "it has no error, and the next session begins at once",
}

const root = "../.."

// TestEveryReasonIsFollowed: a new reason needs a test that follows its hint to the end.
func TestEveryReasonIsFollowed(t *testing.T) {
	t.Parallel()
	reasons := reasonsInCode(t)
	for reason := range reasons {
		if followedBy[reason] == "" && nothingToFollow[reason] == "" {
			t.Errorf("no test is named that follows the hint of %s", reason)
		}
	}
	for reason := range nothingToFollow {
		if !reasons[reason] {
			t.Errorf("%s is no reason", reason)
		}
	}
	code := make(map[string]string) // of the tests of a directory
	for reason, test := range followedBy {
		dir, name := filepath.Split(test)
		if dir == "" {
			dir = "test/e2e"
		}
		if code[dir] == "" {
			code[dir] = readAll(t, filepath.Join(root, dir, "*_test.go"))
		}
		if !reasons[reason] {
			t.Errorf("%s is no reason", reason)
		} else if !strings.Contains(code[dir], "\nfunc "+name+"(t ") {
			t.Errorf("%s: there is no %s in %s", reason, name, dir)
		}
	}
}

// reasonsInCode reads the reasons out of the places that give them.
func reasonsInCode(t *testing.T) map[string]bool {
	t.Helper()
	constants := map[string]string{
		"onlyPrinted": onlyPrinted, "anotherProgram": anotherProgram, "standbyMissing": standbyMissing, "sink.Moved": sink.Moved, "sink.Unavailable": sink.Unavailable,
		"unsendableRow": unsendableRow, "postgresRefuses": postgresRefuses, "CheckpointDenied": CheckpointDenied, "Misnamed": Misnamed,
	}
	reasons := make(map[string]bool)
	for _, place := range []struct{ files, before string }{
		{"classify.go", `kind\{\w+, \w+, `},
		{"observe.go", `s\.tell\(`},
		{"observe.go", `\ts\.Reason = `},
		{"observe.go", `s\.Reason = Holding, `},
		{"observe.go", `(?:case h\..*|default):\s+return `},
		{"../wire/worker.go", `checkpoint\.Trouble\{\s+Reason: `},
	} {
		found := regexp.MustCompile(place.before+`("\w+"|[\w.]+)`).FindAllStringSubmatch(readAll(t, place.files), -1)
		if len(found) == 0 {
			t.Errorf("%s has no reason behind %s any more", place.files, place.before)
		}
		for _, match := range found {
			if reason, err := strconv.Unquote(match[1]); err == nil {
				reasons[reason] = true
			} else if reason, known := constants[match[1]]; known {
				reasons[reason] = true
			} else if !slices.Contains([]string{"true", "held", "t.failed.reason"}, match[1]) { // of the function stands, and one of classify
				t.Errorf("%s: which reason is %s?", place.files, match[1])
			}
		}
	}
	return reasons
}

func readAll(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(pattern)
	must.OK(t, err)
	var all strings.Builder
	for _, file := range files {
		code, err := os.ReadFile(file)
		must.OK(t, err)
		all.Write(code)
	}
	return all.String()
}

// TestEveryKindHasAHint: the kind of a slot.Error gives the relay its reason. Code that makes such an error gives it a hint. The
// hints of the other reasons are checked by TestEveryReasonHasAHint, TestReadiness, and TestEveryErrorHasAHint in package sink.
func TestEveryKindHasAHint(t *testing.T) {
	t.Parallel()
	files, made := token.NewFileSet(), 0
	for _, dir := range []string{"slot", "checkpoint", "internal/relay", "internal/wire", "internal/poll"} {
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
				assigns = assigns || lastName(to) == "HintText"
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
			if text, ok := fields["HintText"].(*ast.BasicLit); fields["HintText"] == nil || ok && len(text.Value) == len(`""`) {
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
