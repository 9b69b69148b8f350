package slot

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/pg"
)

func TestBacklog(t *testing.T) {
	t.Parallel()
	sent := pg.Epoch.Add(time.Hour) // far from our own clock
	message := func(kind byte, age time.Duration) Message {
		data := make([]byte, 26)
		data[0] = kind
		binary.BigEndian.PutUint64(data[9:], uint64((time.Hour - age).Microseconds()))
		return Message{Data: data, ServerTime: sent}
	}
	var b backlog
	for _, step := range []struct {
		name    string
		message Message
		lagging bool
	}{
		{"recent transaction", message('B', time.Millisecond), false},
		{"row that looks like an old time", message('I', time.Minute), false},
		{"old transaction", message('B', time.Second), true},
		{"keepalive inside it", Message{Keepalive: true}, true},
		{"truncated message", Message{Data: []byte{'B'}}, true},
		{"commit", message('C', 0), true},
		{"keepalive after it", Message{Keepalive: true}, false},
		{"another old transaction", message('B', time.Second), true},
		{"clock set back", message('B', -time.Minute), false},
	} {
		was := b.lagging
		if changed := b.observe(&step.message); b.lagging != step.lagging || changed != (was != step.lagging) {
			t.Fatalf("%s: lagging %t, changed %t; want lagging %t", step.name, b.lagging, changed, step.lagging)
		}
	}
}
