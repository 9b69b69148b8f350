package transform

// idle stands for transforms of Debezium that change its change events and nothing else.
// After the outbox router there are none.
type idle struct{}

func newIdle(s *settings) transform {
	if s.opt.OtherTables {
		s.fail("", "walpost does not support this transform, which changes the events of non-outbox tables",
			"remove it if consumers do not depend on it; otherwise keep using Debezium")
	}
	return idle{}
}

func (idle) apply(*Record) (bool, error) { return true, nil }
