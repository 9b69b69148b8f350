package config

import (
	"math/big"
	"strconv"
	"strings"
	"time"
)

func quote(s string) string { return strconv.Quote(s) }

const pairsHint = "write name=value, such as min.insync.replicas=2"

// parseText puts a value from a flag, the environment or the table of defaults
// in its place.
func parseText(at any, text string) *Error {
	var bad *Error
	switch p := at.(type) {
	case *string:
		*p = text
	case *bool:
		*p, bad = parseBool(text)
	case *int:
		v, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return newError(quote(text)+" is not a whole number", "write digits only")
		}
		*p = int(v)
	case *walSize:
		*p, bad = parseWALSize(text)
	case *Size:
		*p, bad = parseSize(text)
	case *time.Duration:
		*p, bad = parseDuration(text)
	case *[]string:
		*p = splitList(text)
		for i, item := range *p {
			(*p)[i] = bare(item)
		}
	case *map[string]string:
		*p, bad = parsePairs(text)
	case *[]Table:
		*p = nil
		for _, item := range splitList(text) {
			t, f := parseTable(item)
			if f != nil {
				return f
			}
			*p = append(*p, t)
		}
	}
	return bad
}

func parseBool(text string) (bool, *Error) {
	switch strings.ToLower(text) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, newError(quote(text)+" is neither true nor false", "write true or false")
}

// scale multiplies a decimal number, rounding down. It reports whether the result fits.
func scale(number string, by int64) (int64, bool) {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, false
	}
	r.Mul(r, big.NewRat(by, 1))
	n := new(big.Int).Quo(r.Num(), r.Denom())
	return n.Int64(), n.IsInt64()
}

// splitList cuts at commas outside double quotes and drops what is empty.
func splitList(text string) []string {
	quoted := false
	items := strings.FieldsFunc(text, func(r rune) bool {
		if r == '"' {
			quoted = !quoted
		}
		return r == ',' && !quoted
	})
	kept := items[:0]
	for _, item := range items {
		if item = strings.TrimSpace(item); item != "" {
			kept = append(kept, item)
		}
	}
	return kept
}

// parsePairs reads a=1,b=2. A part without = belongs to the value before it,
// so that cleanup.policy=compact,delete needs no quotes.
func parsePairs(text string) (map[string]string, *Error) {
	pairs := map[string]string{}
	last := ""
	for part := range strings.SplitSeq(text, ",") {
		name, value, ok := strings.Cut(part, "=")
		name = strings.TrimSpace(name)
		switch {
		case ok && name != "":
			pairs[name], last = strings.TrimSpace(value), name
		case !ok && last != "":
			pairs[last] += "," + strings.TrimSpace(part)
		case strings.TrimSpace(part) == "":
		default:
			return nil, newError(quote(part)+" is not a name=value pair", pairsHint)
		}
	}
	if len(pairs) == 0 {
		return nil, nil
	}
	return pairs, nil
}
