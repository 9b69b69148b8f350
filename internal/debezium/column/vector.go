package column

import (
	"bytes"
	"math"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// buildVector does vector and halfvec of pgvector.
func (c *codec) buildVector(name string) {
	c.schema = named(kafkaconnect.Array, nameDoubleVector)
	c.schema.Elem = plain(kafkaconnect.Float64)
	if name == "halfvec" {
		c.schema.Name, c.schema.Elem = nameFloatVector, plain(kafkaconnect.Float32)
	}
	c.convert, c.zero = vector, kafkaconnect.Value{Valid: true, List: []kafkaconnect.Value{}}
}

func vector(c *codec, s *Scratch, text []byte) (kafkaconnect.Value, error) {
	text = bytes.TrimSpace(text)
	if len(text) < 2 || text[0] != '[' || text[len(text)-1] != ']' {
		return kafkaconnect.Value{}, nil // as Debezium, which warns
	}
	text = text[1 : len(text)-1]
	bits := 64
	if c.schema.Elem.Type == kafkaconnect.Float32 {
		bits = 32
	}
	n := bytes.Count(text, []byte(",")) + 1
	if err := s.Budget.Spend(n * kafkaconnect.ValueCost); err != nil {
		return kafkaconnect.Value{}, err
	}
	list := s.list(n)
	for i := range list {
		var number []byte
		number, text, _ = bytes.Cut(text, []byte(","))
		f, ok := parseFloat(bytes.TrimSpace(number), bits)
		if !ok {
			return kafkaconnect.Value{}, errLost
		}
		list[i] = kafkaconnect.Value{Valid: true, Float: f}
	}
	return kafkaconnect.Value{Valid: true, List: list}, nil
}

// buildSparse does sparsevec of pgvector.
func (c *codec) buildSparse() {
	c.schema = named(kafkaconnect.Struct, nameSparseVector)
	c.schema.Doc = "Sparse double vector"
	c.schema.Fields = []kafkaconnect.Field{
		{Name: "dimensions", Schema: plain(kafkaconnect.Int16)},
		{Name: "vector", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Map, Key: plain(kafkaconnect.Int16), Elem: plain(kafkaconnect.Float64)}},
	}
	// The zero of Debezium is an empty list, which its schema refuses.
	c.convert = sparse
}

// sparse reads {index:number,…}/dimensions. Debezium takes 16 bits for the index,
// and loses the values of larger vectors.
func sparse(_ *codec, s *Scratch, text []byte) (kafkaconnect.Value, error) {
	body, dimensions, ok := bytes.Cut(bytes.TrimSpace(text), []byte("/"))
	n, isNumber := parseInt(bytes.TrimSpace(dimensions))
	body = bytes.TrimSpace(body)
	if !ok || len(body) < 2 || body[0] != '{' || body[len(body)-1] != '}' {
		return kafkaconnect.Value{}, nil // as Debezium, which warns
	}
	if !isNumber || n != int64(int16(n)) {
		return kafkaconnect.Value{}, errLost
	}
	body = bytes.TrimSpace(body[1 : len(body)-1])
	if err := s.Budget.Spend(2 * bytes.Count(body, []byte(":")) * kafkaconnect.ValueCost); err != nil {
		return kafkaconnect.Value{}, err
	}
	type element struct {
		index int64
		value []byte
	}
	var entries []element
	for len(body) > 0 {
		var pair []byte
		pair, body, _ = bytes.Cut(body, []byte(","))
		key, value, ok := bytes.Cut(pair, []byte(":"))
		if !ok {
			return kafkaconnect.Value{}, nil
		}
		index, isNumber := parseInt(bytes.TrimSpace(key))
		if !isNumber || index < math.MinInt16 || index > math.MaxInt16 {
			return kafkaconnect.Value{}, errLost
		}
		entries = append(entries, element{index, value})
	}
	kafkaconnect.BucketOrder(entries, kafkaconnect.HashBuckets(len(entries), len(entries)), func(e element) uint32 { return uint32(int32(e.index)) })
	pairs := s.list(2 * len(entries))
	for i, e := range entries {
		f, ok := parseFloat(bytes.TrimSpace(e.value), 64)
		if !ok {
			return kafkaconnect.Value{}, errLost
		}
		pairs[2*i] = kafkaconnect.Value{Valid: true, Int: e.index}
		pairs[2*i+1] = kafkaconnect.Value{Valid: true, Float: f}
	}
	list := s.list(2)
	list[0] = kafkaconnect.Value{Valid: true, Int: n}
	list[1] = kafkaconnect.Value{Valid: true, List: pairs}
	return kafkaconnect.Value{Valid: true, List: list}, nil
}
