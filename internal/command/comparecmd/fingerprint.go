package comparecmd

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"math/big"
	"slices"
	"strings"
	"unicode/utf8"
)

var seed = maphash.MakeSeed()

// fingerprint hashes a value. JSON that differs only in spelling or member order has the same fingerprint.
func fingerprint(value []byte) uint64 {
	if value == nil {
		return 0
	}
	if n := parseJSON(value); n != nil && utf8.Valid(value) {
		return n.fingerprint()
	}
	return maphash.Bytes(seed, value)
}

// fingerprints returns the fingerprint of a value, followed by those of the payloads that it may wrap.
func fingerprints(value []byte) []uint64 {
	if n := parseJSON(value); n != nil && utf8.Valid(value) {
		return n.appendParts(nil, 2)
	}
	return []uint64{fingerprint(value)}
}

// appendParts appends the fingerprints of a node, of its members down to a depth, and of what their strings encode.
func (n *node) appendParts(list []uint64, depth int) []uint64 {
	list = append(list, n.fingerprint())
	if text, ok := n.token.(string); ok {
		list = append(list, fingerprint([]byte(text)))
		if raw, err := base64.StdEncoding.DecodeString(text); err == nil {
			list = append(list, fingerprint(raw))
		}
	}
	if n.token == jsonObject && depth > 0 {
		for _, child := range n.children {
			list = child.appendParts(list, depth-1)
		}
	}
	return list
}

// fingerprint hashes a node, and sorts its members.
func (n *node) fingerprint() uint64 {
	token := n.token
	if number, ok := token.(json.Number); ok {
		token = exactNumber(number)
	}
	var h maphash.Hash
	h.SetSeed(seed)
	_, _ = fmt.Fprintf(&h, "\x00%T %v", token, token) // a hash never fails
	slices.SortStableFunc(n.children, func(a, b *node) int { return strings.Compare(a.name, b.name) })
	for _, child := range n.children {
		maphash.WriteComparable(&h, [2]uint64{maphash.String(seed, child.name), child.fingerprint()})
	}
	return h.Sum64()
}

// exactNumber gives 1.50 and 15e-1 the same text, without rounding. It leaves a number with a huge exponent as it is.
func exactNumber(number json.Number) json.Number {
	if _, exponent, _ := strings.Cut(strings.ToLower(string(number)), "e"); len(exponent) <= len("-308") {
		if exact, ok := new(big.Rat).SetString(string(number)); ok {
			return json.Number(exact.String())
		}
	}
	return number
}
