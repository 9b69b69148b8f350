package outboxprom

import "github.com/walpost/walpost/outbox"

// withWay copies the hint to the deprecated field Way. Every Error with a hint passes through it.
func withWay(e *outbox.Error) *outbox.Error {
	//lint:ignore SA1019 older programs read it
	e.Way = e.HintText //nolint:staticcheck // older programs read it
	return e
}
