package quarantine

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// fakeTerm is a term on a proven stream whose replay is over.
type fakeTerm struct {
	Term
	tracker     *checkpoint.Tracker
	wentBackAt  pglogrepl.LSN
	startedOver bool
}

func (f *fakeTerm) WentBackAt() pglogrepl.LSN          { return f.wentBackAt }
func (*fakeTerm) PassesWaitingTopics() bool            { return false }
func (*fakeTerm) Proven() bool                         { return true }
func (*fakeTerm) Ended() bool                          { return false }
func (*fakeTerm) Replayed() bool                       { return true }
func (f *fakeTerm) BeginRelease(int) (uint32, bool)    { return f.tracker.Begin(0, time.Now()), true }
func (*fakeTerm) EndRelease(uint32, int)               {}
func (*fakeTerm) NoteStandbyRow(context.Context) error { return nil }
func (f *fakeTerm) StartOver()                         { f.startedOver = true }

// testKeeper is a Keeper with the parts that a test can change for all its owners.
type testKeeper struct {
	*Keeper
	opt  *Options
	term *fakeTerm
	sink struct{ Sink }
}

// releaseOne publishes one entry of topic t.
func (q *testKeeper) releaseOne(ctx context.Context) (outcome, error) {
	return q.publisher.publish(ctx, newRelease([]checkpoint.Group{{Topic: "t"}}, []checkpoint.Quarantined{{ID: 1, Topic: "t"}}))
}

// newKeeper returns a Keeper without a store, for one outbox table.
func newKeeper(t *testing.T) *testKeeper {
	t.Helper()
	mapper, err := event.NewMapper([]event.Table{{Schema: "public", Table: "outbox_events"}})
	must.OK(t, err)
	router, err := route.New(route.Options{})
	must.OK(t, err)
	tracker := checkpoint.NewTracker(0)
	q := &testKeeper{opt: &Options{}, term: &fakeTerm{tracker: tracker}}
	q.sink.Sink = nothingDelivered{}
	q.Keeper = New(Parts{
		Options: q.opt, Term: q.term, Sink: &q.sink, Census: &Census{}, Tracker: tracker,
		Translator: route.NewRows(mapper, router), Log: zap.NewNop(), Now: time.Now,
	})
	return q
}

// tenRefused is a quarantine with ten events.
type tenRefused struct{ Store }

func (tenRefused) InQuarantine(context.Context, pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	return &checkpoint.InQuarantine{}, nil
}

func (tenRefused) Orphans(context.Context) error { return nil }

func (tenRefused) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	return &checkpoint.QuarantineSummary{Events: 10}, nil
}

func (tenRefused) NoteOvertaken(context.Context, []checkpoint.Overtaken) (int64, error) {
	return 0, nil
}

type nothingDelivered struct{ Sink }

func (nothingDelivered) Delivered(*sink.Record) bool { return false }

func (nothingDelivered) Superseded([]dedup.Digest) map[dedup.Digest]bool { return nil }

func (nothingDelivered) TakeReplaced() []sink.Replaced { return nil }

// keeping is a quarantine that shows what it keeps.
type keeping struct {
	Store
	list []checkpoint.Quarantined
}

func (k *keeping) Keep(_ context.Context, list []checkpoint.Quarantined) error {
	k.list = append(k.list, list...)
	return nil
}

// counted is a quarantine of which the summary is known.
type counted struct {
	keeping
	summary checkpoint.QuarantineSummary
}

func (c *counted) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	s := c.summary
	return &s, nil
}

func (*counted) Due(context.Context) ([]checkpoint.Group, error) { return nil, nil }

func (*counted) HeldKeys(context.Context, string) ([]checkpoint.Group, error) {
	return nil, nil
}

func (*counted) Release(context.Context, []checkpoint.Group, int) ([]checkpoint.Quarantined, bool, error) {
	return nil, true, nil
}

// usable is a sink whose topics take records again.
type usable struct {
	Sink
	freed, held []sink.Group
}

func (*usable) Reserve(context.Context) {}

func (*usable) Unreserve() {}

func (*usable) TopicUsable(string) bool { return true }

func (*usable) Settled(sink.Group) bool { return true }

func (*usable) HoldBack(sink.Group) bool { return true }

func (u *usable) Hold(g sink.Group) { u.held = append(u.held, g) }

func (u *usable) Free(g sink.Group, held ...sink.Group) bool {
	u.freed, u.held = append(u.freed, g), append(u.held, held...)
	return true
}

// has is a sink that finds events in Kafka by the first byte of their digests.
type has struct {
	nothingDelivered
	digests []byte
	behind  func(*sink.Record) bool
}

func (h *has) SendBehind(is func(*sink.Record) bool) { h.behind = is }

func (h *has) DeliveredDigest(digest [16]byte) bool { return slices.Contains(h.digests, digest[0]) }

func (h *has) HasDigest(digest [16]byte) bool { return h.DeliveredDigest(digest) }

func (*has) HoldBack(sink.Group) bool { return true }

func (*has) Free(sink.Group, ...sink.Group) bool { return true }

// hasValues is a sink that finds events by their values, too.
type hasValues struct {
	has
	values []string
}

func (h hasValues) Delivered(r *sink.Record) bool { return slices.Contains(h.values, string(r.Value)) }

// forgotten is a quarantine that does not know of a release.
type forgotten struct {
	tenRefused
	found, published, unreleased []int64
}

func (f *forgotten) Waiting(_ context.Context, id int64) (*checkpoint.Quarantined, error) {
	return map[int64]*checkpoint.Quarantined{
		1: {ID: 1, Row: true, Value: []byte("mended")}, 3: {ID: 3, Value: []byte("replaced")}, 5: {ID: 5, Row: true, Value: []byte("not needed")},
	}[id], nil
}

func (f *forgotten) Found(_ context.Context, ids []int64) error {
	f.found = ids
	return nil
}

func (f *forgotten) Published(_ context.Context, ids []int64, _ string) error {
	f.published = ids
	return nil
}

func (f *forgotten) Unreleased(_ context.Context, ids []int64, _ time.Duration) error {
	f.unreleased = ids
	return nil
}
