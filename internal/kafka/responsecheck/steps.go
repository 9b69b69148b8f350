package responsecheck

import (
	"io"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/metadata"
)

// step is what the library does next with a response.
type step struct {
	kind kind
	size int    // fixed: its bytes; list, compactList: what an element takes in memory
	of   []step // list, compactList: each element
	tag  map[int][]step
}

type kind uint8

const (
	fixed       kind = iota
	text             // a length of two bytes, and as many bytes
	blob             // a length of four bytes, and as many bytes
	compact          // a length as varint, and as many bytes
	list             // a length of four bytes, and as many elements
	compactList      // a length as varint, and as many elements
	tags             // fields that may be there, each with its number and size
)

// api has the steps for each version of an api's response.
type api struct {
	answer   reflect.Type
	versions []atomic.Pointer[[]step] // from the library's first one on
}

var apis = func() map[protocol.ApiKey]*api {
	m := make(map[protocol.ApiKey]*api)
	for _, answer := range known {
		key := answer.ApiKey()
		m[key] = &api{reflect.TypeOf(answer).Elem(), make([]atomic.Pointer[[]step], key.MaxVersion()-key.MinVersion()+1)}
	}
	return m
}()

// stepsOf gives nil for what the library does not know.
func stepsOf(key protocol.ApiKey, version int16) []step {
	a := apis[key]
	if a == nil || version < key.MinVersion() || version > key.MaxVersion() {
		return nil
	}
	at := &a.versions[version-key.MinVersion()]
	if steps := at.Load(); steps != nil {
		return *steps
	}
	first, flexible := versionsOf(a.answer)
	version += first - key.MinVersion() // the library counts from each type's first one
	steps := compile(a.answer, version, flexible >= 0 && version >= flexible)
	if flexible >= 0 && version >= flexible {
		steps = append([]step{{kind: tags}}, steps...) // of the header
	}
	at.Store(&steps)
	return steps
}

// versionsOf gives the first version of a response, and the first one that is flexible; -1:
// none is.
func versionsOf(t reflect.Type) (first, flexible int16) {
	first, flexible = -1, -1
	for f := range t.Fields() {
		for _, o := range options(f) {
			if first < 0 || o.first < first {
				first = o.first
			}
			if o.tag >= -1 && (flexible < 0 || o.first < flexible) {
				flexible = o.first
			}
		}
	}
	return first, flexible
}

// option is what a field's tag says of some versions.
type option struct {
	first, last int16
	tag         int // -1: none, but the version is flexible; -2: none
}

// options are those that the library heeds.
func options(f reflect.StructField) []option {
	if !f.IsExported() && f.Name != "_" {
		return nil
	}
	var all []option
	for part := range strings.SplitSeq(f.Tag.Get("kafka"), "|") {
		o := option{-1, -1, -2}
		for word := range strings.SplitSeq(part, ",") {
			name, value, _ := strings.Cut(word, "=")
			n, _ := strconv.Atoi(strings.TrimPrefix(value, "v"))
			switch {
			case name == "min":
				o.first = int16(n)
			case name == "max":
				o.last = int16(n)
			case word == "tag":
				o.tag = -1
			case name == "tag":
				o.tag = n
			}
		}
		if o.first >= 0 {
			all = append(all, o)
		}
	}
	return all
}

var readsItself = reflect.TypeFor[io.ReaderFrom]()

// inRelay is about what an element takes where the relay keeps much more for it than the library does: a queue for
// a partition, and goroutines for a broker.
var inRelay = map[reflect.Type]int{
	reflect.TypeFor[metadata.ResponsePartition](): 1 << 10,
	reflect.TypeFor[metadata.ResponseBroker]():    16 << 10,
}

// compile gives the steps for a value; those of fixed size are put together.
func compile(t reflect.Type, version int16, flexible bool) []step {
	if reflect.PointerTo(t).Implements(readsItself) { // protocol.RecordSet
		return []step{{kind: blob}}
	}
	switch t.Kind() {
	case reflect.Bool, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Float64:
		return []step{{kind: fixed, size: int(t.Size())}}
	case reflect.String:
		return []step{{kind: either(flexible, compact, text)}}
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return []step{{kind: either(flexible, compact, blob)}}
		}
		return []step{{kind: either(flexible, compactList, list), size: max(int(t.Elem().Size()), inRelay[t.Elem()]), of: compile(t.Elem(), version, flexible)}}
	}
	var steps []step
	optional := make(map[int][]step)
	for f := range t.Fields() {
		for _, o := range options(f) {
			if version < o.first || version > o.last {
				continue
			}
			field := compile(f.Type, version, flexible)
			if o.tag > -2 {
				optional[o.tag] = field
				break
			}
			if n := len(steps); n > 0 && len(field) > 0 && steps[n-1].kind == fixed && field[0].kind == fixed {
				steps[n-1].size += field[0].size
				field = field[1:]
			}
			steps = append(steps, field...)
			break
		}
	}
	if flexible {
		steps = append(steps, step{kind: tags, tag: optional})
	}
	return steps
}

func either(flexible bool, yes, no kind) kind {
	if flexible {
		return yes
	}
	return no
}
