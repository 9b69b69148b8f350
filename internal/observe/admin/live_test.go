package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// filler gives every exported field a value of its own, so that a new field needs no change here.
// The n-th value, if it is a boolean, is false if n has a bit of mask.
type filler struct{ last, mask int }

func (f *filler) fill(v reflect.Value) {
	f.last++
	text := fmt.Sprint("text ", f.last)
	switch target := v.Addr().Interface().(type) {
	case *time.Time:
		*target = time.Unix(1_800_000_000+int64(f.last), 0).In(time.FixedZone("", 3600))
	case *time.Duration:
		*target = time.Duration(f.last) * time.Second
	case **problem.Remedy:
		*target = problem.Do("%s", text)
	case *error:
		*target = &client.Error{Verdict: client.Verdict{Reason: text, Hint: problem.Plain("hint for " + text)}}
	case *health.Code:
		*target = health.Poison
	case *health.Finding:
		*target = diagnosis.Received(health.CleanupFailed, health.RelayOnly, text, problem.Do("hint for %s", text))
		target.Subject = "subject of " + text
	case *sink.Class:
		*target = sink.Passing
	default:
		f.fillByKind(v, text)
	}
}

func (f *filler) fillByKind(v reflect.Value, text string) {
	switch kind := v.Kind(); {
	case v.CanInt():
		v.SetInt(int64(f.last))
	case v.CanUint():
		v.SetUint(uint64(f.last))
	case v.CanFloat():
		v.SetFloat(float64(f.last))
	case kind == reflect.Bool:
		v.SetBool(f.last&f.mask == 0)
	case kind == reflect.String:
		v.SetString(text)
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(v.Elem())
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		f.fill(v.Index(0))
		f.fill(v.Index(1))
	case kind == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		f.fill(key)
		f.fill(value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				f.fill(value)
			}
		}
	}
}

func filledSnapshot(mask int) (s health.Snapshot) {
	(&filler{mask: mask}).fill(reflect.ValueOf(&s).Elem())
	s.Gaps[0].Requested, s.Gaps[0].Replaced = false, nil
	s.Gaps[0].Problem = stored.Summary{}.Unproven(uint64(s.Gaps[0].To), errors.New("rows were deleted"))
	s.Gaps[1].ID = 0 // not stored yet
	return s
}

// TestRelayAndStatusSeeTheSameInstance checks that a relay judges itself by the facts that "walpost status" gets from it.
func TestRelayAndStatusSeeTheSameInstance(t *testing.T) {
	t.Parallel()
	for field, value := range reflect.ValueOf(*diagnosis.InstanceOf(new(filledSnapshot(0)))).Fields() {
		if value.IsZero() {
			t.Errorf("InstanceOf leaves %s empty", field.Name)
		}
	}
	hintAsText := cmp.Transformer("String", (*problem.Remedy).String)
	allFields := cmp.Exporter(func(reflect.Type) bool { return true })
	for _, mask := range []int{0, 1, 2, 4, 8, 16, 32, 64, 128, 256} { // any two booleans differ with one of these
		withSlot, withCursor := filledSnapshot(mask), filledSnapshot(mask)
		withSlot.Cursor, withCursor.Publication = nil, ""
		for name, s := range map[string]health.Snapshot{"slot": withSlot, "polling": withCursor} {
			sent, err := json.Marshal(StatusFrom(s, nil))
			must.OK(t, err)
			var received Status
			must.OK(t, json.Unmarshal(sent, &received))
			if diff := cmp.Diff(diagnosis.InstanceOf(&s), received.Live(), hintAsText, allFields); diff != "" {
				t.Fatalf("%s, mask %d (-InstanceOf +Live):\n%s", name, mask, diff)
			}
		}
	}
}
