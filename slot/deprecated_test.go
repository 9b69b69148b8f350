package slot

import (
	"errors"
	"testing"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestKnownAndRemembered(t *testing.T) {
	t.Parallel()
	// The server is on timeline 3, which left timeline 1 at position 500.
	server := Found{SystemID: "a", Timeline: 3, WALEnd: 900, Slot: 100,
		Ended: func(timeline int32) (pglogrepl.LSN, bool, error) { return 500, timeline == 1, nil }}
	at := func(system string, timeline int32, lsn, reach pglogrepl.LSN) History {
		return History{SystemID: system, Timeline: timeline, LSN: lsn, Reach: reach}
	}
	for name, test := range map[string]struct {
		known, remembered History
		want              pglogrepl.LSN // 0: ErrForeign
	}{
		"neither":                  {want: 100},
		"known":                    {known: at("a", 3, 200, 900), want: 200},
		"known before the slot":    {known: at("a", 3, 50, 0), want: 100},
		"known on an ancestor":     {known: at("a", 1, 500, 0), want: 500},
		"another cluster":          {known: at("b", 3, 200, 0)},
		"beyond the WAL":           {known: History{LSN: 901}},
		"reach beyond the WAL":     {known: at("a", 3, 200, 901)},
		"reach beyond the fork":    {known: at("a", 1, 200, 501)},
		"not an ancestor":          {known: at("a", 2, 200, 0)},
		"remembered":               {known: at("a", 3, 200, 0), remembered: at("a", 1, 300, 0), want: 300},
		"remembered before known":  {known: at("a", 3, 200, 0), remembered: at("a", 3, 150, 0), want: 200},
		"remembered beyond a fork": {remembered: at("a", 1, 600, 0), want: 100},
		"remembered of no cluster": {remembered: History{LSN: 300}, want: 100},
	} {
		opt := StreamOptions{Log: zap.NewNop(), Known: test.known, Remembered: func() (History, error) { return test.remembered, nil }}
		must.OK(t, opt.beginAtKnown())
		must.OK(t, opt.Begin.Before())
		from, delivered, err := opt.Begin.At(server)
		if from != test.want || delivered != (err == nil) || errors.Is(err, ErrForeign) != (test.want == 0) {
			t.Errorf("%s: got %d, %v, %v; want %d", name, from, delivered, err, test.want)
		}
		if opt.beginAtKnown() == nil {
			t.Errorf("%s: Begin is accepted together with Remembered", name)
		}
	}
}

func TestDeprecatedFieldsOnAServer(t *testing.T) {
	t.Parallel()
	srv := startServer(t, 0, nil)
	conn := database(t, srv, "app")
	exec(t, conn, "create table events (id int not null, note text)",
		"create publication pub for table events with (publish = 'insert')",
		"select pg_create_logical_replication_slot('orders', 'pgoutput')",
		"insert into events values (1)", "checkpoint")
	def, err := FindTable(t.Context(), conn, Table{"public", "events"})
	must.OK(t, err)
	if !def.Columns[0].NotNull || def.Columns[1].NotNull {
		t.Errorf("columns: %+v", def.Columns)
	}

	opt := streamOptions(t, srv.DSN("app"))
	opt.Known = History{SystemID: "1", Timeline: 1}
	_, err = Open(t.Context(), opt)
	if e, ok := errors.AsType[*Error](err); !ok || e.Kind != ErrForeign || e.Way == "" || e.Way != e.HintText {
		t.Fatalf("another cluster: %#v", err)
	}

	opt.Known.SystemID = value[string](t, conn, "select system_identifier::text from pg_control_system()")
	opt.Known.LSN, err = pglogrepl.ParseLSN(value[string](t, conn, "select pg_current_wal_flush_lsn()::text"))
	must.OK(t, err)
	s, err := Open(t.Context(), opt)
	must.OK(t, err)
	defer s.Abort()
	if got := s.History().LSN; got != opt.Known.LSN {
		t.Errorf("the stream starts at %s, want %s", got, opt.Known.LSN)
	}
}

func TestWayIsAHint(t *testing.T) {
	t.Parallel()
	if got := (&Error{Way: "retry"}).Hint(); got != "retry" {
		t.Errorf("hint %q", got)
	}
}
