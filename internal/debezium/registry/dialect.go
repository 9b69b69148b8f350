package registry

import (
	"math"
	"net/url"
	"strings"
	"unicode"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// dialect is how one converter maps Connect's types to Avro's.
type dialect struct {
	metadata bool                   // connect.meta.data
	space    string                 // avro.namespace
	scrub    bool                   // scrub.invalid.names
	letters  bool                   // names may have any letter or digit
	textKeys bool                   // allow.optional.map.keys
	keepNull bool                   // ignore.default.for.nullables
	optional bool                   // optional.for.nullables
	json     kafkaconnect.Converter // prints numbers
	names    map[string]*node       // of records, by the struct's name
}

func (d *dialect) plainMap(s *kafkaconnect.Schema) bool {
	return s.Key.Type == kafkaconnect.String && (!s.Key.Optional || d.textKeys)
}

// asURLEncoder corrects the two characters that Java's URLEncoder and url.QueryEscape treat differently.
var asURLEncoder = strings.NewReplacer("~", "%7E", "%2A", "*")

// checkName returns an error if the converter does not accept a name. Java tests UTF-16 units, so it knows no letter above U+FFFF.
func (d *dialect) checkName(name string) error {
	if !d.letters || name == "" {
		return validName(name)
	}
	for i, c := range name {
		if c > 0xFFFF || c != '_' && !unicode.IsLetter(c) && (i == 0 || !unicode.IsDigit(c)) {
			return validName(name)
		}
	}
	return nil
}

// clean makes a name one that Avro takes, if the converter does so.
func (d *dialect) clean(name string) string {
	if !d.scrub || name == "" || validName(name) == nil {
		return name
	}
	name = asURLEncoder.Replace(url.QueryEscape(name))
	if name[0] >= '0' && name[0] <= '9' {
		name = "x" + name
	}
	return strings.Map(func(r rune) rune {
		if r == '_' || r >= '0' && r <= '9' || r >= 'A' && r <= 'Z' || r >= 'a' && r <= 'z' {
			return r
		}
		return '_'
	}, name)
}

// standard prints a default. A field's is a double where its type is a float.
func (d *dialect) standard(dst []byte, s *kafkaconnect.Schema, v kafkaconnect.Value, field bool) ([]byte, error) {
	if !v.Valid {
		return append(dst, "null"...), nil
	}
	switch s.Type {
	case kafkaconnect.Bytes:
		text := make([]rune, 0, len(v.Bytes))
		for _, b := range bytesOf(s, v) {
			text = append(text, rune(b))
		}
		return kafkaconnect.QuoteChars(dst, string(text)), nil
	case kafkaconnect.String:
		return kafkaconnect.QuoteChars(dst, v.Bytes), nil
	case kafkaconnect.Array:
		return d.list(dst, s, v, field)
	case kafkaconnect.Map:
		return dst, errMapDefault
	case kafkaconnect.Struct:
		dst = append(dst, '{')
		var err error
		for i, f := range s.Fields {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(kafkaconnect.QuoteChars(dst, d.clean(f.Name)), ':')
			if dst, err = d.standard(dst, f.Schema, kafkaconnect.Default(f.Schema, v.List[i]), field); err != nil {
				return dst, err
			}
		}
		return append(dst, '}'), nil
	case kafkaconnect.Float32:
		if field && !math.IsNaN(v.Float) {
			v.Float = float64(float32(v.Float))
			s = &kafkaconnect.Schema{Type: kafkaconnect.Float64}
		}
	}
	plain := *s
	plain.Name = "" // logical types print what is beneath them
	dst, _, err := d.json.Convert(dst, &plain, v)
	return dst, err
}

func (d *dialect) list(dst []byte, s *kafkaconnect.Schema, v kafkaconnect.Value, field bool) ([]byte, error) {
	dst = append(dst, '[')
	var err error
	for i, e := range v.List {
		if i > 0 {
			dst = append(dst, ',')
		}
		if dst, err = d.standard(dst, s.Elem, e, field); err != nil {
			return dst, err
		}
	}
	return append(dst, ']'), nil
}
