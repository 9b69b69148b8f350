package main

import (
	"io/fs"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestPrintedCommands: what a hint names works as it is printed, also where the relay was named by flags. The log says the same, and
// "walpost status" does not change what it has from the relay.
func TestPrintedCommands(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		flags      []string
		hint, want string
	}{
		{nil, `run "walpost init"`, `run "walpost init"`},
		{[]string{"--source=poll"}, `"walpost recover --give-up REASON --gap 3" closes it`, `"walpost recover --source poll --give-up REASON --gap 3" closes it`},
		{[]string{"--source=poll"}, "walpost recover --give-up x --gap 3", "walpost recover --source poll --give-up x --gap 3"},
		{[]string{"--source=poll"}, "once nothing is missing: walpost recover --source poll --gap 3", "once nothing is missing: walpost recover --source poll --gap 3"},
		{[]string{"--source=poll", "--slot=orders"}, `create it, then "walpost quarantine retry --code X"; else "walpost status"`,
			`create it, then "walpost quarantine retry --source poll --slot orders --code X"; else "walpost status --source poll --slot orders"`},
		{[]string{"--slot=orders", "--table=a.b"}, `"walpost init --slot orders"`, `"walpost init --table a.b --slot orders"`},
		{[]string{"--slot=orders", "--publication=p"}, `"walpost slot drop --slot old"`, `"walpost slot drop --slot old"`},
		{[]string{"--slot=orders", "--table=a.b", "--publication=p"}, `choose a name, and run "walpost init --slot NAME"`,
			`choose a name, and run "walpost init --publication p --table a.b --slot NAME"`},
		{[]string{"--slot=orders", "--table=a.b"}, `"walpost recover --slot old" makes it anew`, `"walpost recover --table a.b --slot old" makes it anew`},
		{[]string{"--source=poll", "--table=a.b", "--mark-column=m"}, `"walpost init --source poll --slot NAME"`, `"walpost init --mark-column m --table a.b --source poll --slot NAME"`},
		{[]string{"--slot=orders", "--publication=p"}, `"walpost recover --source poll --slot old"`, `"walpost recover --source poll --slot old"`},
		{[]string{"--source=poll"}, `"walpost slot drop --slot old"`, `"walpost slot drop --source slot --slot old"`},
		{[]string{"--source=poll"}, `"walpost slot drop --slot walpost"`, `"walpost slot drop --source slot --slot walpost"`},
		{[]string{"--slot=orders"}, `"walpost drill clean"; walpost has published it`, `"walpost drill clean"; walpost has published it`},
		{[]string{"--slot=orders"}, `name a topic with "walpost quarantine replace --to-topic"`, `name a topic with "walpost quarantine replace --slot orders --to-topic"`},
		{[]string{"--slot=orders"}, "walpost run, if no relay runs", "walpost run --slot orders, if no relay runs"},
		{[]string{"--slot=orders"}, `"walpost status"`, `"walpost status --source poll --slot orders"`},
	} {
		var log strings.Builder
		a := &app{App: command.App{Stderr: &log, ReadFile: func(string) ([]byte, error) { return nil, fs.ErrNotExist }}}
		cmd, _, err := newRootCommand(a).Find([]string{"status"})
		must.OK(t, err)
		if strings.Contains(test.want, "--source poll") && !strings.Contains(test.hint, "--source poll") {
			a.Environ = []string{"WALPOST_SOURCE=poll"}
		}
		must.OK(t, cmd.ParseFlags(test.flags))
		cfg, err := a.load(cmd, 0)
		must.OK(t, err)
		for _, hint := range []string{test.hint, test.want} {
			if got := a.WithFlags(hint); got != test.want {
				t.Errorf("%v:\n got %s\nwant %s", test.flags, got, test.want)
			}
		}
		logger, err := a.logger(cfg)
		must.OK(t, err)
		logger.Warn("events wait", zap.String("hint", test.hint))
		logging.Flush(logger)
		if !strings.Contains(log.String(), `"hint":`+strconv.Quote(test.want)) {
			t.Errorf("%v: the log says %s", test.flags, &log)
		}
	}
}

// TestInitKeepsThePatternInItsNextCommand checks that the printed command also covers later tenants.
func TestInitKeepsThePatternInItsNextCommand(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, `create schema shop_a; create table shop_a.box
		(event_id uuid primary key, aggregate_type text, aggregate_id text, event_type text, payload jsonb)`)
	got := execute(t, []string{"WALPOST_DSN=" + dsn}, "init", "--table", "shop_*.box")
	if _, next, _ := strings.Cut(got.stdout, "next: "); got.code != 0 || !strings.Contains(next, "--table 'shop_*.box'") {
		t.Errorf("got %+v", got)
	}
}
