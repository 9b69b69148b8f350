package checkpoint

import (
	"context"
	"encoding/json"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// The aggregates of a table with marks can be divided into shares. Each share is a cursor of its own, with its own lease, checkpoint,
// quarantine and gaps. Its name tells which share it is, and of how many: walpost.poll.2of4.

// Shares are the names of the shares of a cursor. A cursor that is not divided is its only share.
func Shares(cursor string, of int) []string {
	if of <= 1 {
		return []string{cursor}
	}
	names := make([]string, of)
	for i := range names {
		names[i] = stored.ShareName(cursor, i+1, of)
	}
	return names
}

// ShareOf takes such a name apart. Any other name is share 1 of 1.
func ShareOf(name string) (cursor string, share, of int) { return stored.Source(name).Share() }

// ofOtherRelay is a condition: the checkpoint c is not that of $1, nor of another share of the same number.
var ofOtherRelay = `not ` + stored.SameRelaySQL("c.slot", "$1::text")

var unfinishedSQL = `
select coalesce(min(slot), '') from (
  select slot from walpost.quarantine where ` + openStates + ` union select slot from walpost.gap where closed_at is null) c
 where ` + stored.ShareCursorSQL("slot") + ` = $2 and ` + ofOtherRelay

// Unfinished names a share of the same cursor that has events in quarantine, or an open gap, from a time when the number of shares
// was another one. Empty: there is none.
func Unfinished(ctx context.Context, conn *pgx.Conn, name string) (other string, err error) {
	cursor, _, _ := ShareOf(name)
	err = conn.QueryRow(ctx, unfinishedSQL, name, cursor).Scan(&other)
	return other, noStore(err)
}

// CreateWorkers makes the table by which instances know of each other, so that each takes its part of the shares, and
// so that status can tell why one does not publish. The lease of a share decides who publishes it.
const CreateWorkers = `create table if not exists walpost.poll_worker (
  source   text not null,
  instance text not null,
  since    timestamptz not null default now(),
  seen_at  timestamptz not null default now(),
  host     text not null default '',
  topic    text not null default '',
  excluded boolean not null default false,
  troubles text not null default '',
  primary key (source, instance)
) with (fillfactor = 50)`

// GrantWorkers is what the relay's role needs of it.
func GrantWorkers(role string) string {
	return "grant select, insert, update, delete on walpost.poll_worker to " + role
}

// WorkerSilence is how long an instance counts as there after it has said so. It is shorter than a lease.
const WorkerSilence = 5 * time.Second

// Worker is what an instance says of itself.
type Worker struct {
	Instance string
	Host     string
	Topic    string             // its template
	Excluded bool               // it takes no share, because it has seen a rival
	Troubles map[string]Trouble // by share
}

// Trouble is why the relay of a share is not ready.
type Trouble struct {
	Reason string `json:"reason"`
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

// Workers is what one instance knows of all.
type Workers struct {
	Count  int      // instances that divide the shares
	Place  int      // how many of them came before this one
	Owners []string // the instance that has the lease of each share; empty: none has
	// Rival is an instance that takes shares with another topic template, and did so first. Its Instance is empty where there is none.
	Rival Worker
}

const attendSQL = `
with gone as (delete from walpost.poll_worker where source = $1 and instance <> $2 and seen_at < now() - interval '1 hour'),
we as (insert into walpost.poll_worker (source, instance, host, topic, excluded, troubles) values ($1, $2, $5, $6, $7::boolean, $8)
       on conflict (source, instance) do update set seen_at = now(), excluded = $7::boolean, troubles = $8 returning since),
others as (select w.instance, w.host, w.topic, (w.since, w.instance) < (we.since, $2) as older from walpost.poll_worker w, we
            where w.source = $1 and w.instance <> $2 and not w.excluded and abs(extract(epoch from now() - w.seen_at)) < $4::integer)
select count(*) + 1, count(*) filter (where older),
       array(select coalesce((select owner from walpost.poll_cursor where source = name and ` + Leased + `), '')
               from unnest($3::text[]) with ordinality s (name, place) order by place),
       (select array[instance, host, topic] from others where topic <> $6 and (older or $7::boolean) order by instance limit 1)
  from others where topic = $6`

// Attend says that an instance is there. The first of the shares names those that work together.
func Attend(ctx context.Context, conn *pgx.Conn, shares []string, we Worker) (w Workers, err error) {
	troubles, _ := json.Marshal(we.Troubles) // of strings alone
	var rival []string
	err = pg.InTransaction(ctx, conn, func() error {
		return conn.QueryRow(ctx, attendSQL, shares[0], we.Instance, shares, int(WorkerSilence.Seconds()), ascii(we.Host), we.Topic, we.Excluded, ascii(string(logging.MaskJSON(troubles)))).
			Scan(&w.Count, &w.Place, &w.Owners, &rival)
	})
	if len(rival) == 3 {
		w.Rival = Worker{Instance: rival[0], Host: rival[1], Topic: rival[2]}
	}
	if err == nil && (w.Count < 1 || len(w.Owners) != len(shares)) {
		err = pg.WrongAnswer()
	}
	return w, err
}

// ascii gives a text that a database of any encoding takes.
func ascii(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, text)
}

// ReadWorker gives the host of an instance, and the troubles that it has told last.
func ReadWorker(ctx context.Context, conn *pgx.Conn, instance string) (w Worker, err error) {
	var troubles []byte
	if err = conn.QueryRow(ctx, "select instance, host, troubles from walpost.poll_worker where instance = $1", instance).Scan(&w.Instance, &w.Host, &troubles); err != nil {
		return w, err
	}
	err = json.Unmarshal(troubles, &w.Troubles)
	return w, err
}

// Name tells an operator which instance it is.
func (w Worker) Name() string {
	if w.Host == "" {
		return "instance " + w.Instance
	}
	return "instance " + w.Instance + " on " + w.Host
}

// Depart says that it is not there any more.
func Depart(ctx context.Context, conn *pgx.Conn, shares []string, instance string) error {
	return pg.InTransaction(ctx, conn, func() error {
		_, err := conn.Exec(ctx, "delete from walpost.poll_worker where source = $1 and instance = $2", shares[0], instance)
		return err
	})
}
