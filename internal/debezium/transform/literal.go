package transform

import (
	"encoding/json"
	"errors"
	"io"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

var errLiteral = errors.New("walpost cannot parse this literal the way Kafka Connect does")

// parseLiteral is Connect's Values.parseString: text that looks like a number, a
// boolean, a time, a list or a map is one.
func parseLiteral(text string) (*kafkaconnect.Schema, kafkaconnect.Value, error) {
	word := func(t kafkaconnect.Type, n int64) (*kafkaconnect.Schema, kafkaconnect.Value, error) {
		return &kafkaconnect.Schema{Type: t}, kafkaconnect.Value{Valid: true, Int: n}, nil
	}
	plain := kafkaconnect.Value{Valid: true, Bytes: []byte(text)}
	switch {
	case text == "":
		return textSchema, plain, nil
	case text == "null":
		return nil, kafkaconnect.Value{}, nil
	case text == "true":
		return word(kafkaconnect.Boolean, 1)
	case text == "false":
		return word(kafkaconnect.Boolean, 0)
	case text[0] == '[', text[0] == '{':
		if s, v, ok, err := parseComposite(text); ok || err != nil {
			return s, v, err
		}
		return textSchema, plain, nil
	}
	digit := unicode.IsDigit(rune(text[0]))
	if digit {
		if s, v, ok := parseTemporal(text); ok {
			return s, v, nil
		}
	}
	if digit || text[0] == '+' || text[0] == '-' {
		// Connect reads up to the first of its delimiters, and forgets the rest.
		token := text
		if i := strings.IndexAny(text, `:,{}[]"\`); i >= 0 {
			token = strings.TrimSpace(text[:i])
		}
		if s, v, ok := parseNumber(token); ok {
			if token != text {
				return nil, kafkaconnect.Value{}, errLiteral
			}
			return s, v, nil
		}
	}
	return textSchema, plain, nil
}

// parseTemporal knows the three forms of ISO 8601 that Connect knows.
func parseTemporal(text string) (*kafkaconnect.Schema, kafkaconnect.Value, bool) {
	for _, form := range []struct {
		layout, name string
		typ          kafkaconnect.Type
		unit         int64
	}{
		{"15:04:05.000Z", kafkaconnect.NameTime, kafkaconnect.Int32, 1},
		{"2006-01-02T15:04:05.000Z", kafkaconnect.NameTimestamp, kafkaconnect.Int64, 1},
		{"2006-01-02", kafkaconnect.NameDate, kafkaconnect.Int32, 24 * 60 * 60 * 1000},
	} {
		at, err := time.Parse(form.layout, text)
		if err != nil || len(text) != len(form.layout) {
			continue
		}
		if form.name == kafkaconnect.NameTime {
			at = at.AddDate(1970, 0, 0)
		}
		return logicalType(form.typ, form.name, false), kafkaconnect.Value{Valid: true, Int: at.UnixMilli() / form.unit}, true
	}
	return nil, kafkaconnect.Value{}, false
}

// parseNumber finds the smallest type, as parseAsNumber does.
func parseNumber(text string) (*kafkaconnect.Schema, kafkaconnect.Value, bool) {
	unscaled, scale, ok := decimal(text)
	if !ok {
		return nil, kafkaconnect.Value{}, false
	}
	if whole, ok := integral(unscaled, scale); ok && whole.IsInt64() {
		n := whole.Int64()
		t := kafkaconnect.Int64
		switch {
		case n == int64(int8(n)):
			t = kafkaconnect.Int8
		case n == int64(int16(n)):
			t = kafkaconnect.Int16
		case n == int64(int32(n)):
			t = kafkaconnect.Int32
		}
		return &kafkaconnect.Schema{Type: t}, kafkaconnect.Value{Valid: true, Int: n}, true
	}
	f, _, err := big.ParseFloat(text, 10, 2000, big.ToNearestEven)
	if err != nil {
		return nil, kafkaconnect.Value{}, false
	}
	single, _ := f.Float32()
	double, _ := f.Float64()
	switch {
	case !math.IsInf(float64(single), 0) && scale != 0:
		return &kafkaconnect.Schema{Type: kafkaconnect.Float32}, kafkaconnect.Value{Valid: true, Float: float64(single)}, true
	case !math.IsInf(double, 0) && scale != 0:
		return &kafkaconnect.Schema{Type: kafkaconnect.Float64}, kafkaconnect.Value{Valid: true, Float: double}, true
	}
	s := logicalType(kafkaconnect.Bytes, kafkaconnect.NameDecimal, false)
	s.Parameters = []kafkaconnect.Parameter{{Name: "scale", Value: big.NewInt(scale).String()}}
	return s, kafkaconnect.Value{Valid: true, Bytes: twosComplement(unscaled)}, true
}

// decimal reads what java.math.BigDecimal reads.
func decimal(text string) (unscaled *big.Int, scale int64, ok bool) {
	mantissa, exponent := text, int64(0)
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		n, err := strconv.ParseInt(text[i+1:], 10, 64)
		if err != nil || n > 1<<30 || n < -1<<30 {
			return nil, 0, false
		}
		mantissa, exponent = text[:i], n
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole, "+-") + fraction
	if len(whole)-len(strings.TrimLeft(whole, "+-")) > 1 || digits == "" || strings.Trim(digits, "0123456789") != "" {
		return nil, 0, false
	}
	unscaled, ok = new(big.Int).SetString(digits, 10)
	if strings.HasPrefix(whole, "-") {
		unscaled.Neg(unscaled)
	}
	return unscaled, int64(len(fraction)) - exponent, ok
}

// integral gives the number that a decimal is, if it has no fraction and is not out
// of all bounds.
func integral(unscaled *big.Int, scale int64) (*big.Int, bool) {
	const most = 40 // digits; an int64 has 19
	switch {
	case unscaled.Sign() == 0:
		return unscaled, true
	case scale < -most:
		return nil, false
	case scale <= 0:
		return new(big.Int).Mul(unscaled, new(big.Int).Exp(big.NewInt(10), big.NewInt(-scale), nil)), true
	case scale > int64(len(unscaled.String())):
		return nil, false
	}
	q, r := new(big.Int).QuoRem(unscaled, new(big.Int).Exp(big.NewInt(10), big.NewInt(scale), nil), new(big.Int))
	return q, r.Sign() == 0
}

// twosComplement is BigInteger.toByteArray.
func twosComplement(n *big.Int) []byte {
	if n.Sign() >= 0 {
		return append([]byte{0}, n.Bytes()...)
	}
	size := uint(n.BitLen()/8 + 1)
	b := new(big.Int).Add(n, new(big.Int).Lsh(big.NewInt(1), 8*size)).Bytes()
	return b
}

// parseComposite reads a list or a map. What is JSON is read as Connect reads it; of
// the rest Connect takes some, and most is plain text to it.
func parseComposite(text string) (s *kafkaconnect.Schema, v kafkaconnect.Value, ok bool, err error) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	s, v, err = composite(d)
	if err == nil {
		if _, end := d.Token(); !errors.Is(end, io.EOF) {
			err = errLiteral
		}
	}
	if err != nil && !errors.Is(err, errLiteral) && !strings.ContainsAny(text, "]}") {
		return nil, v, false, nil // without an end it is text to Connect as well
	}
	if err != nil || strings.Contains(text, `\`) {
		return nil, v, false, errLiteral
	}
	return s, v, true, nil
}

// composite reads the next value.
func composite(d *json.Decoder) (*kafkaconnect.Schema, kafkaconnect.Value, error) {
	t, err := d.Token()
	if err != nil {
		return nil, kafkaconnect.Value{}, err
	}
	v := kafkaconnect.Value{Valid: true}
	switch t := t.(type) {
	case nil:
		return nil, kafkaconnect.Value{}, nil
	case bool:
		if t {
			v.Int = 1
		}
		return &kafkaconnect.Schema{Type: kafkaconnect.Boolean}, v, nil
	case json.Number:
		s, v, ok := parseNumber(t.String())
		if !ok || s.Type > kafkaconnect.Int64 {
			return nil, v, errLiteral // the elements would take one type
		}
		return s, v, nil
	case string:
		if _, _, temporal := parseTemporal(t); temporal {
			return nil, v, errLiteral
		}
		v.Bytes = []byte(t)
		return textSchema, v, nil
	}
	s := &kafkaconnect.Schema{Type: kafkaconnect.Array, Elems: []*kafkaconnect.Schema{}}
	if t == json.Delim('{') {
		s.Type, s.Key = kafkaconnect.Map, textSchema
	}
	for d.More() {
		if s.Type == kafkaconnect.Map {
			_, key, err := composite(d)
			if err != nil {
				return nil, v, err
			}
			v.List = append(v.List, key)
		}
		elem, value, err := composite(d)
		if err != nil {
			return nil, v, err
		}
		if elem == nil {
			return nil, v, errLiteral // Connect takes null for all or for none
		}
		s.Elems = append(s.Elems, elem)
		v.List = append(v.List, value)
	}
	if _, err := d.Token(); err != nil {
		return nil, v, err
	}
	s.Elem = common(s.Elems)
	if s.Elem != nil {
		s.Elems = nil
	}
	return s, v, nil
}

// common is the schema that all elements have, of integers the widest; nil: none.
func common(all []*kafkaconnect.Schema) *kafkaconnect.Schema {
	var found *kafkaconnect.Schema
	for _, s := range all {
		switch {
		case s == nil || s.Type > kafkaconnect.String:
			return nil
		case found == nil, s.Type <= kafkaconnect.Int64 && found.Type < s.Type:
			found = s
		case s.Type != found.Type && (s.Type > kafkaconnect.Int64 || found.Type > kafkaconnect.Int64):
			return nil
		}
	}
	return found
}
