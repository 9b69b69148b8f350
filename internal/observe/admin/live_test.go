package admin

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// filler gives every exported field a value of its own, so that a new field needs no change here.
type filler struct{ last int }

func (f *filler) fill(v reflect.Value) {
	f.last++
	text := fmt.Sprint("text ", f.last)
	switch target := v.Addr().Interface().(type) {
	case *time.Time:
		*target = time.Unix(1_800_000_000+int64(f.last), 0).In(time.FixedZone("", 3600))
	case *time.Duration:
		*target = time.Duration(f.last) * time.Second
	case **problem.Remedy:
		*target = problem.Do(text)
	case *error:
		*target = &sink.DeliveryError{Reason: text, HintText: "hint for " + text}
	case *health.Code:
		*target = health.Poison
	case *health.Finding:
		*target = diagnosis.Received(health.CleanupFailed, health.RelayOnly, text, problem.Do("hint for "+text))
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
		v.SetBool(true)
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

// TestRelayAndStatusSeeTheSameInstance checks that a relay judges itself by the facts that "walpost status" gets from it.
func TestRelayAndStatusSeeTheSameInstance(t *testing.T) {
	t.Parallel()
	var snapshot health.Snapshot
	new(filler).fill(reflect.ValueOf(&snapshot).Elem())
	snapshot.Gaps[1].ID = 0 // not stored yet
	withSlot, withCursor := snapshot, snapshot
	withSlot.Cursor, withCursor.Publication = nil, ""

	for field, value := range reflect.ValueOf(*diagnosis.InstanceOf(&withSlot)).Fields() {
		if value.IsZero() {
			t.Errorf("InstanceOf leaves %s empty", field.Name)
		}
	}
	for name, s := range map[string]health.Snapshot{"slot": withSlot, "polling": withCursor} {
		sent, err := json.Marshal(StatusFrom(s, nil))
		must.OK(t, err)
		var received Status
		must.OK(t, json.Unmarshal(sent, &received))
		hintAsText := cmp.Transformer("String", (*problem.Remedy).String)
		allFields := cmp.Exporter(func(reflect.Type) bool { return true })
		if diff := cmp.Diff(diagnosis.InstanceOf(&s), received.Live(), hintAsText, allFields); diff != "" {
			t.Errorf("%s (-InstanceOf +Live):\n%s", name, diff)
		}
	}
}
