package checkpoint_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestOutboxGivesNoValue: only a lasting reason makes a refused event of one that is kept by reference.
func TestOutboxGivesNoValue(t *testing.T) {
	t.Parallel()
	const events = 2000
	value := bytes.Repeat([]byte("v"), 100)
	var faults []error // of the next looks; nil: no row is found
	q := newQuarantine(t)
	q.UseOutbox(func(_ context.Context, _ *pgx.Conn, ids []string, each func(string, []byte)) (err error) {
		if len(faults) > 0 {
			err, faults = faults[0], faults[1:]
			return err
		}
		for _, id := range ids {
			each(id, value)
		}
		return nil
	}, true, func(error) {})
	var list []checkpoint.Quarantined
	for i := range events {
		list = append(list, checkpoint.Quarantined{
			State: checkpoint.StateTopic, Commit: 1, Ordinal: uint32(i), Digest: [16]byte{7}, EventID: fmt.Sprint(i), Table: "outbox", Topic: "t", Key: fmt.Append(nil, i), Value: value,
		})
	}
	must.OK(t, q.Keep(t.Context(), list))

	faults = []error{checkpoint.ErrValuesLater}
	if _, _, err := q.Release(t.Context(), []checkpoint.Group{topicT}, 1); !errors.Is(err, checkpoint.ErrValuesLater) {
		t.Errorf("while the registry is away: %v", err)
	}
	faults = []error{nil}
	list, text := q.release(topicT, 1)
	q.same("after an update of its row", "0 and more", text)
	q.same("its value", value, list[0].Value)

	faults = make([]error, 100)
	if was := q.known().Releasing[0]; !was.LacksValue() || was.Digest != [16]byte{7} {
		t.Errorf("a start cannot look for it in Kafka: %+v", was)
	}
	_, text = q.release(topicT, 1)
	q.same("a release of very many without rows takes a pause", "held", text)
	q.same("being released", 0, len(q.known().Releasing))
	_, text = q.release(topicT, 1)
	q.same("released", "", text)
	summary, err := q.Quarantine(t.Context())
	must.OK(t, err)
	q.same("refused", fmt.Sprint(checkpoint.RowMissing, events), fmt.Sprint(summary.Reasons[0].Reason, summary.Reasons[0].Events))
}
