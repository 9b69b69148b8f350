package relay

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// unaskedMessages is a Translator that can publish only some messages, and that the configuration has not told to.
type unaskedMessages struct{ messages }

func (unaskedMessages) Unasked() bool { return true }

func (u unaskedMessages) Message(c *decoder.Change, rec *sink.Record) (bool, error) {
	if string(c.Message.Content) == "bad" {
		return false, &event.Reject{Err: errors.New("cannot be written")}
	}
	return u.messages.Message(c, rec)
}

// TestUnaskedMessages: each role that may connect to the database can write logical messages. One that cannot be published holds
// nothing.
func TestUnaskedMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := setup(t)
		b.relay.opt.Translator = unaskedMessages{messages{b.relay.opt.Translator}}
		b.kafka.auto = true
		b.start()
		b.message("bad")
		b.message("good")
		_, end := b.commit(row{"1", "a", "one"})
		b.awaitConfirmed(end)
		if got := b.kafka.values(); !slices.Equal(got, []string{"good", "one"}) {
			t.Errorf("submitted %q", got)
		}
		b.kafka.mu.Lock()
		for i, want := range []uint32{sink.Unasked, 0} {
			if got := b.kafka.records[i].Tag.Source; got != want {
				t.Errorf("record %d has source %d, want %d", i, got, want)
			}
		}
		b.kafka.mu.Unlock()
		b.stop(nil)
		if err := b.result(); err != nil {
			t.Error(err)
		}
	})
}
