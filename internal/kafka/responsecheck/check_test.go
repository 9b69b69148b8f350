package responsecheck

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"

	_ "github.com/segmentio/kafka-go" // with all that it can ask
	"github.com/segmentio/kafka-go/protocol"
)

// sample is a response as the library writes it.
type sample struct {
	name    string
	api     protocol.ApiKey
	version int16
	frame   []byte
}

// samples has every response in every version, with something in every field.
func samples(t testing.TB) []sample {
	t.Helper()
	random := rand.New(rand.NewPCG(1, 2))
	var all []sample
	for _, answer := range known {
		api := answer.ApiKey()
		for version := api.MinVersion(); version <= api.MaxVersion(); version++ {
			filled := reflect.New(reflect.TypeOf(answer).Elem())
			fill(filled.Elem(), random)
			var b bytes.Buffer
			if err := protocol.WriteResponse(&b, version, 7, filled.Interface().(protocol.Message)); err != nil {
				t.Fatalf("%v %d: %v", api, version, err)
			}
			all = append(all, sample{fmt.Sprintf("%v/%d", api, version), api, version, b.Bytes()})
		}
	}
	return all
}

func fill(v reflect.Value, random *rand.Rand) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(random.Int64N(100))
	case reflect.Float64:
		v.SetFloat(random.Float64())
	case reflect.String:
		v.SetString("text"[:random.IntN(5)])
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1+random.IntN(3), 3))
		for i := range v.Len() {
			fill(v.Index(i), random)
		}
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[protocol.RecordSet]() {
			record := protocol.Record{Value: protocol.NewBytes(make([]byte, random.IntN(200)))}
			v.Set(reflect.ValueOf(protocol.RecordSet{Version: 2, Records: protocol.NewRecordReader(record)}))
			return
		}
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fill(v.Field(i), random)
			}
		}
	case reflect.Uint8:
		v.SetUint(random.Uint64N(256))
	default:
		panic(v.Type())
	}
}

// TestEveryVersion: what the library writes, is gone through to its last byte.
func TestEveryVersion(t *testing.T) {
	t.Parallel()
	for api := range protocol.ApiKey(200) {
		if api.MaxVersion() > 0 && apis[api] == nil {
			t.Errorf("the library asks %v, and known does not have its answer", api)
		}
	}
	for _, s := range samples(t) {
		w := walk{rest: s.frame[8:]}
		steps := stepsOf(s.api, s.version)
		if steps == nil {
			t.Errorf("%s: not known", s.name)
		}
		if w.follow(steps); w.wrong != "" || len(w.rest) > 0 {
			t.Errorf("%s: %q, %d bytes left", s.name, w.wrong, len(w.rest))
		}
	}
}

// TestDamagedAnswers: what passes does not make the library panic, or take more memory than
// was counted.
func TestDamagedAnswers(t *testing.T) {
	all := samples(t)
	random := rand.New(rand.NewPCG(3, 4))
	passed, refused := 0, 0
	rounds := 100
	if testing.Short() {
		rounds = 20
	}
	for _, s := range all {
		if s.api == protocol.Fetch {
			continue // the library does not read it
		}
		for range rounds {
			if passes(t, s, damage(s, random)) {
				passed++
			} else {
				refused++
			}
		}
	}
	t.Logf("%d passed, %d refused", passed, refused)
	if passed < 1000 || refused < 1000 {
		t.Errorf("%d passed and %d were refused: too few to tell", passed, refused)
	}
}

// FuzzAnswer is TestDamagedAnswers for as long as it is told.
func FuzzAnswer(f *testing.F) {
	all := slices.DeleteFunc(samples(f), func(s sample) bool { return s.api == protocol.Fetch })
	for i, s := range all {
		f.Add(uint(i), s.frame[8:])
	}
	f.Fuzz(func(t *testing.T, i uint, body []byte) {
		s := all[i%uint(len(all))]
		size := binary.BigEndian.AppendUint32(nil, uint32(4+len(body)))
		passes(t, s, slices.Concat(size, s.frame[4:8], body))
	})
}

// passes says whether the check lets a frame through as the answer to the sample's request. If so, the library
// has to read it without a panic, in the memory that was counted.
func passes(t *testing.T, s sample, frame []byte) bool {
	asked := request{stepsOf(s.api, s.version), s.api, 7}
	if asked.check(frame[4:]) != "" {
		return false
	}
	w := walk{rest: bytes.Clone(frame[8:])}
	w.follow(asked.steps)
	defer func() {
		if p := recover(); p != nil {
			t.Fatalf("%s: %v\n%x", s.name, p, frame)
		}
	}()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _, _ = protocol.ReadResponse(bufio.NewReader(bytes.NewReader(frame)), s.api, s.version)
	runtime.ReadMemStats(&after)
	if took := int(after.TotalAlloc - before.TotalAlloc); took > 2*w.takes+8*len(frame)+1<<20 {
		t.Fatalf("%s: an answer of %d bytes takes %d, and not %d\n%x", s.name, len(frame), took, w.takes, frame)
	}
	return true
}

// damage changes some bytes.
func damage(s sample, random *rand.Rand) []byte {
	frame := bytes.Clone(s.frame)
	for range 1 + random.IntN(3) {
		at := 8 + random.IntN(len(frame)-8)
		switch random.IntN(4) {
		case 0:
			frame[at] = byte(random.Uint32())
		case 1:
			frame[at] ^= 1 << random.IntN(8)
		case 2:
			copy(frame[at:], "\x7f\xff\xff\xff")
		case 3:
			copy(frame[at:], "\xff\xff\xff\xff")
		}
	}
	return frame
}
