package codec

import "iter"

// HeaderPairs iterates over the names and values of headers, which is the form that outbox.Parse takes.
func HeaderPairs(headers []Header) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for _, h := range headers {
			if !yield(h.Name, h.Value) {
				return
			}
		}
	}
}

// HeaderValue returns the value of the first header with this name, or nil.
func HeaderValue(headers []Header, name string) []byte {
	for _, h := range headers {
		if h.Name == name {
			return h.Value
		}
	}
	return nil
}
