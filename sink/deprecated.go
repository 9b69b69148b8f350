package sink

// The deprecated fields are Ack.Replay and DeliveryError.Way.

// MaxExpected is the same as MaxLookAhead.
//
// Deprecated: Use MaxLookAhead.
const MaxExpected = MaxLookAhead

// Expect is the same as LookAhead.
//
// Deprecated: Use LookAhead.
func (k *Kafka) Expect(topics []string) { k.LookAhead(topics) }
