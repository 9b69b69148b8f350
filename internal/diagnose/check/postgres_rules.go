package check

import (
	"crypto/x509"
	"fmt"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
)

// Outcome is the result of a check that init or the relay makes, too. The zero value means that it did not run.
type Outcome struct {
	Ran      bool
	Err      error   // what stops the relay
	Warnings []error // what does not
}

// OK reports whether the check ran and found nothing that stops the relay.
func (o Outcome) OK() bool { return o.Ran && o.Err == nil }

// Warn adds the warnings that are not nil.
func (o *Outcome) Warn(warnings ...*problem.Error) {
	for _, warning := range warnings {
		if warning != nil {
			o.Warnings = append(o.Warnings, warning)
		}
	}
}

// Privilege is a privilege that the relay's role lacks.
type Privilege struct {
	What     string // such as "select on public.outbox"
	Grant    string // the statement that fixes it
	Required bool   // the configured relay needs it in normal operation
}

// ObjectKind is the code under which "walpost check" reports an object.
type ObjectKind string

// The objects that a source can consist of.
const (
	PublicationObject ObjectKind = "publication"
	SlotObject        ObjectKind = "slot"
	CursorObject      ObjectKind = "cursor"
)

// Object is a publication, slot or polling cursor.
type Object struct {
	Outcome
	Kind         ObjectKind
	Subject      string // tells objects of one kind apart in the report
	Name         string
	Seen         string // its state, if it exists
	NeverCreated bool   // init has not run
	RelayCreates bool   // the relay creates or extends it at startup
	Statement    string // what the relay runs for a publication
}

// PostgresFacts is what "walpost check" found in PostgreSQL.
type PostgresFacts struct {
	Now      time.Time
	Polls    bool // the source is a cursor, which needs walpost's tables and no replication
	Messages bool

	Connection               error
	Address, Database, Role  string
	TLSVersion               string // empty without TLS
	ServerChain, ClientChain []*x509.Certificate

	Server            Outcome
	Version, WALLevel string
	Standby           bool
	Replication       Outcome
	WALLimit          Outcome
	SlotLimit, Budget string // max_slot_wal_keep_size and guard.wal_budget; empty if unlimited
	Capacity          Outcome

	TableNames      []string
	Tables, Mapping Outcome
	Routes          string  // the topics of sampled rows, in words
	Routing         Outcome // the values that give no topic, or collide
	Privileges      Outcome
	Lacking         []Privilege
	MayInit         bool // the role owns the outbox and may create objects in the database
	NoTable         bool // init --create-table would create the outbox

	OwnTables Object
	Objects   []Object // what the source consists of
	OlderRows error    // rows from before the source await a decision
	Guards    Guards

	OtherReaders error // other slots may receive the rows of walpost's tables
}

const checkAdministrator = "database administrator"

// outcome reports the error or the warnings, and returns true if the caller has to write the line.
func (i checkItem) outcome(o Outcome) (clean bool) {
	switch {
	case !o.Ran:
		i.skip()
	case o.Err != nil:
		i.problem(health.Fail, o.Err)
	default:
		for _, warning := range o.Warnings {
			i.problem(health.Warn, warning)
		}
		return len(o.Warnings) == 0
	}
	return false
}

// JudgePostgres judges the server, the role, the outbox and the source of events.
func JudgePostgres(f PostgresFacts) Report {
	w := &checkWriter{part: health.Postgres}
	if item := w.item("connection", ""); f.Connection != nil {
		item.problem(health.Fail, f.Connection)
	} else if f.TLSVersion == "" {
		item.pass("connected to database %q at %s as role %q, without TLS", f.Database, f.Address, f.Role)
	} else {
		item.pass("connected to database %q at %s as role %q, with %s", f.Database, f.Address, f.Role, f.TLSVersion)
	}
	w.item("server_certificate", "").by(checkAdministrator).certificate(f.ServerChain, f.Now, diagnose.RenewServer)
	w.item("client_certificate", "").certificate(f.ClientChain, f.Now, diagnose.RenewClient)
	f.checkServer(w)
	f.checkOutbox(w)
	if f.OtherReaders != nil {
		w.item("other_readers", "").problem(health.Warn, f.OtherReaders)
	}
	f.checkObject(w.item("walpost_tables", ""), f.OwnTables)
	for _, o := range f.Objects {
		f.checkObject(w.item(string(o.Kind), o.Subject), o)
	}
	if f.OlderRows != nil {
		w.item(health.OlderRows.String(), "").problem(health.Warn, f.OlderRows)
	}
	f.Guards.check(w)
	return w.Report
}

func (f *PostgresFacts) checkServer(w *checkWriter) {
	if item := w.item("server", "").by(checkAdministrator); item.outcome(f.Server) {
		kind := "primary"
		if f.Standby {
			kind = "standby"
		}
		item.pass("PostgreSQL %s, %s, wal_level is %s", f.Version, kind, f.WALLevel)
	}
	if !f.Polls {
		f.checkReplication(w)
	}
}

func (f *PostgresFacts) checkReplication(w *checkWriter) {
	if item := w.item("replication", "").by(checkAdministrator); item.outcome(f.Replication) {
		item.pass("role %q can open a replication connection", f.Role)
	}
	if item := w.item("slot_capacity", "").by(checkAdministrator); item.outcome(f.Capacity) {
		item.pass("max_replication_slots has room for the slot")
	}
	switch item := w.item("wal_limit", "").by(checkAdministrator); {
	case !item.outcome(f.WALLimit):
	case f.SlotLimit != "":
		item.pass("max_slot_wal_keep_size is %s", f.SlotLimit)
	case f.Budget != "":
		item.pass("max_slot_wal_keep_size is unlimited, and guard.wal_budget is %s", f.Budget)
	default:
		item.add(health.Warn, "max_slot_wal_keep_size is unlimited and guard.wal_budget is unset, so a stopped relay can fill the disk; choose a limit that fits the disk",
			"alter system set max_slot_wal_keep_size = '50GB'; select pg_reload_conf()")
	}
}

// checkRouting writes nothing if no row was sampled.
func (f *PostgresFacts) checkRouting(item checkItem) {
	if f.Routes != "" {
		item.pass("%s", f.Routes)
	}
	if f.Routing.Err != nil {
		item.problem(health.Fail, f.Routing.Err)
	}
	for _, warning := range f.Routing.Warnings {
		item.problem(health.Warn, warning)
	}
}

func (f *PostgresFacts) checkOutbox(w *checkWriter) {
	if !f.Messages {
		names := words.FirstNames(f.TableNames)
		if item := w.item("table", "").by(health.ByOwner); item.outcome(f.Tables) {
			item.pass("found %s", names)
		}
		if item := w.item("mapping", ""); item.outcome(f.Mapping) {
			item.pass("the columns of %s fit the configuration", names)
		}
		f.checkRouting(w.item("routing", ""))
	}
	item := w.item("privileges", "").by(health.ByOwner)
	if !item.outcome(f.Privileges) {
		return
	}
	if len(f.Lacking) == 0 {
		item.pass("role %q has the privileges that the relay needs on the existing tables", f.Role)
		return
	}
	severity, consequence := health.Warn, ", which backfills and operator commands need"
	var what, grants []string
	for _, p := range f.Lacking {
		if p.Required {
			severity, consequence = health.Fail, ""
		}
		what, grants = append(what, p.What), append(grants, p.Grant)
	}
	if len(what) > 3 {
		what = append(what[:3], fmt.Sprintf("%d more", len(what)-3))
	}
	item.add(severity, fmt.Sprintf("role %q lacks %s%s", f.Role, strings.Join(what, "; "), consequence), strings.Join(grants, "; "))
}

func (f *PostgresFacts) checkObject(item checkItem, o Object) {
	command := walpost.Init
	if f.NoTable {
		command = walpost.InitCreateTable
	}
	if !f.MayInit {
		item, command = item.by(health.ByOwner), command.And(walpost.InitGrantRelay.With(f.Role))
	}
	switch {
	case o.Statement != "" && !f.MayInit:
		item.add(health.Fail, fmt.Sprintf("publication %q is missing or incomplete, and role %q may not create or alter it", o.Name, f.Role), o.Statement)
	case o.Statement != "":
		item.add(health.Warn, fmt.Sprintf("publication %q is missing or incomplete; the relay runs this statement at startup", o.Name), o.Statement)
	case o.RelayCreates:
		item.pass("%q does not exist yet; the relay creates it at startup", o.Name)
	case o.NeverCreated && item.code == "walpost_tables" && !f.Polls:
		item.advise(health.Warn, "walpost's tables do not exist; without them there is no quarantine, and a crash duplicates events", problem.Run(command))
	case o.NeverCreated:
		item.advise(health.Fail, fmt.Sprintf("%q does not exist yet", o.Name), problem.Run(command))
	case item.outcome(o.Outcome):
		item.pass("%s", o.Seen)
	}
}
