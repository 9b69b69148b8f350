package transform

import "github.com/walpost/walpost/internal/base/problem"

// idle stands for transforms of Debezium that change its change events and nothing else.
// After the outbox router there are none.
type idle struct{}

func newIdle(s *settings) (transform, error) {
	if s.opt.OtherTables {
		return nil, &Error{Err: problem.New("walpost does not support this transform, which changes the events of non-outbox tables",
			"remove it if consumers do not depend on it; otherwise keep using Debezium")}
	}
	return idle{}, nil
}

func (idle) apply(*Record) (bool, error) { return true, nil }
