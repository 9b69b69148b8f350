package main

import (
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestPrintedCommands: what a hint names works as it is printed, also where the relay was named by flags. The log says the same, and
// "walpost status" does not change what it has from the relay.
func TestPrintedCommands(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		flags   []string
		command walpost.Command
		want    string
	}{
		{nil, walpost.Init, "walpost init"},
		{[]string{"--source=poll"}, walpost.GiveUp.ForGap(3), "walpost recover --source poll --give-up REASON --gap 3"},
		{[]string{"--source=poll"}, walpost.GiveUpPolled, "walpost recover --source poll --give-up REASON"},
		{[]string{"--source=poll", "--slot=orders"}, walpost.RetryCode.With("X"), "walpost quarantine retry --source poll --slot orders --code X"},
		{[]string{"--slot=orders", "--table=a.b"}, walpost.InitSlot.With("orders"), "walpost init --table a.b --slot orders"},
		{[]string{"--slot=orders", "--publication=p"}, walpost.SlotDrop.For("--slot old"), "walpost slot drop --slot old"},
		{[]string{"--slot=orders", "--table=a.b", "--publication=p"}, walpost.InitSlot, "walpost init --publication p --table a.b --slot NAME"},
		{[]string{"--slot=orders", "--table=a.b"}, walpost.RecoverSlot.With("old"), "walpost recover --table a.b --slot old"},
		{[]string{"--source=poll", "--table=a.b", "--mark-column=m"}, walpost.InitPoll.And(walpost.InitSlot), "walpost init --mark-column m --table a.b --source poll --slot NAME"},
		{[]string{"--slot=orders", "--publication=p"}, walpost.Recover.For("--source poll --slot old"), "walpost recover --source poll --slot old"},
		{[]string{"--source=poll"}, walpost.SlotDrop.For("--slot old"), "walpost slot drop --source slot --slot old"},
		{[]string{"--source=poll"}, walpost.SlotDrop.For("--slot walpost"), "walpost slot drop --source slot --slot walpost"},
		{[]string{"--dsn=postgres://u:hunter2@h/d", "--topic=a.<table>"}, walpost.Recover, "walpost recover --dsn DSN --topic 'a.<table>'"},
		{[]string{"--brokers=k:1", "--topics-create=false", "--log-level=debug"}, walpost.Run, "walpost run --brokers k:1 --topics-create=false"},
		{[]string{"--brokers=k:1", "--topics-create=false"}, walpost.Init, "walpost init --brokers k:1"},
		{[]string{"--brokers=k:1", "--topic=a"}, walpost.SlotDrop.For("--slot old"), "walpost slot drop --brokers k:1 --slot old"},
		{[]string{"--brokers=k:1", "--slot=orders"}, walpost.DrillClean, "walpost drill clean --brokers k:1"},
		{[]string{"--slot=orders"}, walpost.DrillClean, "walpost drill clean"},
		{[]string{"--slot=orders"}, walpost.GiveUp.With("it's --slot x"), `walpost recover --slot orders --give-up 'it'\''s --slot x'`},
		{[]string{"--slot=orders"}, walpost.Status, "walpost status --source poll --slot orders"},
	} {
		var log strings.Builder
		a := &app{App: command.App{Stderr: &log, ReadFile: func(string) ([]byte, error) { return nil, fs.ErrNotExist }}}
		cmd, _, err := newRootCommand(a).Find([]string{"status"})
		must.OK(t, err)
		if strings.Contains(test.want, "--source poll") && !strings.Contains(test.command.String(), "--source poll") {
			a.Environ = []string{"WALPOST_SOURCE=poll"}
		}
		must.OK(t, cmd.ParseFlags(test.flags))
		cfg, err := a.load(cmd, 0)
		must.OK(t, err)
		remedy := problem.Run(test.command)
		received := remedy.With(a.RelayFlags).Export().Remedy("")
		for _, hint := range []*problem.Remedy{remedy, received} {
			if got := a.WithFlags(hint); got != test.want {
				t.Errorf("%v:\n got %s\nwant %s", test.flags, got, test.want)
			}
		}
		logger, err := a.logger(cfg)
		must.OK(t, err)
		logger.Warn("events wait", zap.Stringer("hint", remedy))
		logging.Flush(logger)
		if !strings.Contains(log.String(), `"hint":`+strconv.Quote(test.want)) {
			t.Errorf("%v: the log says %s", test.flags, &log)
		}
	}
}

// TestRelayNamesItsFilesByAbsolutePaths checks that a relay's hints work in another directory.
func TestRelayNamesItsFilesByAbsolutePaths(t *testing.T) {
	t.Parallel()
	const file = "given.go" // any file will do
	absolute, err := filepath.Abs(file)
	must.OK(t, err)
	for name, want := range map[string]string{"run": shell.Quote(absolute), "status": file} {
		cmd, _, err := newRootCommand(&app{}).Find([]string{name})
		must.OK(t, err)
		must.OK(t, cmd.ParseFlags([]string{"--config", file}))
		if got := givenTo(cmd, &config.Config{}).complete(walpost.Recover).String(); got != "walpost recover --config "+want {
			t.Errorf("%s proposes %s", name, got)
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

// TestInitRepeatsItsFlags checks the script that init offers to a role without REPLICATION, and the command after init.
func TestInitRepeatsItsFlags(t *testing.T) {
	t.Parallel()
	server, role := testkit.Postgres(t, 0), testkit.Unique("owner")
	dsn := server.NewDB(t)
	db := testkit.Connect(t, dsn)
	testkit.ExecOn(t, db, "create role "+role+" login password 'hunter2'; alter database "+db.Config().Database+" owner to "+role)
	flags := []string{"init", "--create-table", "--failover=false", "--grant-writer", role, "--brokers", "k:1", "--slot", role, "--dsn"}
	got := execute(t, nil, append(flags, server.DSNAs(db.Config().Database, role, "hunter2"))...)
	want := `"walpost init --slot ` + role + " --create-table --failover=false --grant-writer " + role + ` --brokers k:1 --print"`
	if !strings.Contains(got.stderr, want) {
		t.Errorf("got %+v, want %s", got, want)
	}
	got = execute(t, nil, append(flags, dsn)...)
	if _, next, _ := strings.Cut(got.stdout, "next: "); next != "walpost run --slot "+role+" --brokers k:1 --dsn DSN\n" {
		t.Errorf("got %+v", got)
	}
}
