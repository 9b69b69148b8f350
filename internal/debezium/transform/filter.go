package transform

// filter drops every record that its predicate lets through.
type filter struct{}

func newFilter(*settings) transform { return filter{} }

func (filter) apply(*Record) (bool, error) { return false, nil }
