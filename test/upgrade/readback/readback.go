// Package readback prints what package checkpoint reads from the dumps testdata/*.store.sql of the upgrade tests.
package readback

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Names in the stored state.
const (
	Slot     = "orders_slot"
	Cursor   = "poll.orders"
	Table    = "public.orders_outbox"
	Cluster  = "cluster-a"
	Instance = "instance-1"
	Replay   = "replay-1"
)

// listing collects a line "path = value" for every field of the results.
type listing struct {
	lines []string
	err   error
}

// Lines returns the sorted lines. It claims the checkpoint and begins to release events, so it can run only once on a database.
func Lines(ctx context.Context, conn *pgx.Conn) ([]string, error) {
	var l listing
	store := checkpoint.NewStore(conn.Config(), Slot, "walpost/readback")
	defer store.Close(ctx)

	saved, err := checkpoint.Read(ctx, conn, Slot) // includes the open gaps
	if saved == nil {
		return nil, errors.Join(errors.New("no checkpoint"), err)
	}
	saved.Unpublished = nil // depends on the clock
	l.as("Read")(saved, err)
	l.as("MissingTopics")(stored.ParseInVain(saved.InVain).DeletedTopics, nil)
	for i, g := range saved.Gaps {
		l.as(fmt.Sprint("Gap", i, ".FromDump"))(g.FromDump(), nil)
		l.as(fmt.Sprint("Gap", i, ".HoldsTopics"))(g.HoldsTopics(), nil)
	}
	l.as("Snapshot")(store.Snapshot(ctx))
	l.as("LastTopicChange")(checkpoint.LastTopicChange(ctx, conn, Slot))
	l.as("TopicIDs")(store.TopicIDs(ctx, Cluster))
	filled, err := checkpoint.FilledGaps(ctx, conn, Slot)
	for i, f := range filled {
		if slices.ContainsFunc(saved.Gaps, func(g checkpoint.Gap) bool { return g.NotedAt.Equal(f.Noted) }) {
			filled[i].To = time.Time{} // the current time while the gap is open
		}
	}
	l.as("FilledGaps")(filled, err)
	l.as("GivenUpSince")(checkpoint.GivenUpSince(ctx, conn, Slot, time.Time{}))
	l.as("GonePartitions")(store.GonePartitions(ctx, nil))

	summary, err := checkpoint.ReadQuarantine(ctx, conn, Slot)
	if summary != nil {
		for i := range summary.Reasons {
			summary.Reasons[i].RetryAt = time.Time{} // the current time once it has passed
		}
	}
	l.as("ReadQuarantine")(summary, err)
	l.as("InQuarantine")(store.InQuarantine(ctx, 0))
	l.as("ReadWithheld")(checkpoint.ReadWithheld(ctx, conn, Slot))
	for number := range int64(12) {
		q, err := checkpoint.ReadQuarantined(ctx, conn, Slot, number)
		l.as(fmt.Sprint("Event", number))(q, err)
		if q != nil && q.Row {
			l.as(fmt.Sprint("Event", number, ".Parts"))(checkpoint.ReadParts(ctx, conn, Slot, checkpoint.Position{Commit: q.Commit, Ordinal: q.Ordinal}))
		}
	}

	l.as("Routing")(store.Routing(ctx))
	l.as("RoutingChanges")(checkpoint.RoutingChanges(ctx, conn, Slot))
	maintenance, err := checkpoint.ReadMaintenance(ctx, conn, Slot)
	if maintenance != nil {
		maintenance.Left = 0 // depends on the clock
	}
	l.as("ReadMaintenance")(maintenance, err)
	l.as("LoadReplay")(checkpoint.LoadReplay(ctx, conn, Slot, Replay))
	l.as("ListKafkaOnly")(checkpoint.ListKafkaOnly(ctx, conn, Slot))
	l.as("ReadCleaned")(checkpoint.ReadCleaned(ctx, conn, time.Time{}, time.Time{}))
	l.as("RetentionHolds")(checkpoint.RetentionHolds(ctx, conn))
	l.as("ReadCursor")(checkpoint.ReadCursor(ctx, conn, Cursor))
	l.as("ReadWorker")(checkpoint.ReadWorker(ctx, conn, Instance))

	// A new slot is another reader that is past the stored position, so the stored transaction id is confirmed.
	reader := fmt.Sprint("readback_", conn.PgConn().PID())
	_, err = conn.Exec(ctx, "select pg_create_logical_replication_slot($1, 'pgoutput')", reader)
	l.err = errors.Join(l.err, err)
	before, _, err := checkpoint.ReadersConfirmed(ctx, conn, Slot)
	l.as("ReadersConfirmed")(before, err)
	_, err = conn.Exec(ctx, "select pg_drop_replication_slot($1)", reader)
	l.err = errors.Join(l.err, err)

	_, err = store.Claim(ctx, *saved, "instance-2")
	l.err = errors.Join(l.err, err)
	released, _, err := store.Release(ctx, []checkpoint.Group{{Topic: "orders", Key: []byte("order-1")}}, 10)
	l.as("Release")(released, err)

	slices.Sort(l.lines)
	return l.lines, l.err
}

// as returns a function that lists a result under a name.
func (l *listing) as(name string) func(result any, err error) {
	return func(result any, err error) {
		if err != nil {
			l.err = errors.Join(l.err, fmt.Errorf("%s: %w", name, err))
		}
		l.add(name, reflect.ValueOf(result))
	}
}

func (l *listing) add(path string, v reflect.Value) {
	line := func(format string, value any) { l.lines = append(l.lines, path+" = "+fmt.Sprintf(format, value)) }
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[time.Time]():
		line("%s", v.Interface().(time.Time).UTC().Format(time.RFC3339Nano))
	case v.Type() == reflect.TypeFor[[]checkpoint.Group](): // in no particular order
		line("%d elements", v.Len())
		for _, g := range v.Interface().([]checkpoint.Group) {
			l.add(fmt.Sprintf("%s[%s %s].All", path, g.Topic, g.Key), reflect.ValueOf(g.All))
		}
	case kind == reflect.Pointer && v.IsNil():
		line("%s", "nil")
	case kind == reflect.Pointer:
		l.add(path, v.Elem())
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				l.add(path+"."+field.Name, value)
			}
		}
	case kind == reflect.Array:
		line("%x", v.Interface())
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8 && v.IsNil():
		line("%s", "nil") // a null key or value differs from an empty one
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		line("%+q", v.Bytes())
	case kind == reflect.Slice || kind == reflect.Map:
		line("%d elements", v.Len())
		for key, value := range v.Seq2() {
			l.add(fmt.Sprintf("%s[%v]", path, key), value)
		}
	case kind == reflect.String:
		line("%+q", v.String())
	default:
		line("%v", v.Interface())
	}
}
