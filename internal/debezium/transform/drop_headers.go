package transform

import "slices"

// dropHeaders removes every header of some names.
type dropHeaders struct{ names []string }

func newDropHeaders(s *settings) transform { return &dropHeaders{s.needList("headers")} }

func (t *dropHeaders) apply(r *Record) (bool, error) {
	r.Headers = slices.DeleteFunc(r.Headers, func(h Header) bool { return slices.Contains(t.names, h.Name) })
	return true, nil
}
