package catalog

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Publication is what the catalogue says of a publication.
type Publication struct {
	Name      string
	OID       uint32
	Insert    bool
	Update    bool
	Delete    bool
	Truncate  bool
	ViaRoot   bool // rows of partitions carry the topmost table's name
	AllTables bool
	// Version is another one after every change, also when that was taken back: the
	// transaction that wrote the catalogue's row.
	Version string
	Owner   Ownership `json:",omitzero"`
}

// Continues reports whether the publication is the same as before, and has at most another owner.
func (p *Publication) Continues(before Publication) bool {
	if p.Owner.explains(p.Version, before.Owner) {
		before.Version = p.Version
	}
	before.Owner = p.Owner
	return *p == before
}

// Operations lists what is published, as the publish parameter is written.
func (p *Publication) Operations() string {
	var list []string
	for _, op := range []struct {
		on   bool
		name string
	}{{p.Insert, "insert"}, {p.Update, "update"}, {p.Delete, "delete"}, {p.Truncate, "truncate"}} {
		if op.on {
			list = append(list, op.name)
		}
	}
	return strings.Join(list, ", ")
}

// PublishedTable is an outbox table in its publication.
type PublishedTable struct {
	Table
	OID uint32
	// Membership is the OID of the entry that puts the table into the
	// publication; zero for a publication of all tables or of a schema.
	Membership  uint32
	Partitioned bool
	// Inherited says that the entry is that of a table of which this one is a partition.
	Inherited bool `json:"-"`
	// Version is that of the entry, as a publication has one. Of an entry for a schema it is the OID.
	Version string
	// Always says that the table was in the publication since it was made, and that no row was
	// written in that transaction before it was: none can have been left out.
	Always bool
	// Made is the transaction that made the table.
	Made uint32 `json:"-"`
	// Above are the tables that this one is a partition of: their rows are its rows, too.
	Above []uint32 `json:"-"`
	// Unwritten says that it has never had a row.
	Unwritten bool
	// Named is another one after each change of its name or schema, also when that was taken
	// back. A change of its owner gives another one, too. Owner shows that, and so does Reowned if the table has a TOAST table.
	Named   string
	Reowned bool
	Owner   Ownership `json:",omitzero"`
	// Schemas tell whether another schema may have had the name of the table's.
	Schemas Schemas `json:",omitzero"`
	// Tx is the place of the column tx in a table that is polled. A column that is made anew has another one.
	Tx int16 `json:",omitempty"`
	// Toast is another one after ALTER TABLE has written the table again, as when it was
	// unlogged and is logged again. TRUNCATE and VACUUM FULL leave it as it is.
	Toast uint32
	// Rewritten are the partitions that ALTER TABLE has written again, as it does with one that was
	// unlogged and is logged again. It is nil if a stored mark lacks the field.
	Rewritten []stored.RewrittenPartition `json:",omitzero"`
	// Suspect are the latest rewrites of the table and of its partitions, if SET LOGGED may have caused them.
	Suspect []Rewrite `json:"-"`
	// Types are the type OIDs of the columns, in the order of their numbers. A dropped column has zero.
	Types []uint32 `json:",omitempty"`
	// Attached is nil if the table has no partitions, or if a stored mark lacks the field.
	Attached *Attachments `json:",omitempty"`
	// Columns is the publication's column list; nil when all are published.
	Columns []string
}

// Published is a publication together with the outbox tables that are in it.
type Published struct {
	Publication
	Tables []PublishedTable
	// Dropped are tables that a Selector or a connector's lists selected, and that do not exist any more.
	Dropped []Table `json:"-"`
	// SystemID is that of the server on which it was found; empty: not known.
	SystemID string `json:"-"`
	// ServerRun changes when the server starts, recovers from a crash or is promoted. It is empty on a standby, and if unknown.
	ServerRun string `json:",omitempty"`
	// Looked is the last look at which it was so, in a Mark.
	Looked *Looked `json:",omitempty"`
	// Unpublished are tables that a relay has seen since, in a Mark.
	Unpublished []Unpublished `json:",omitempty"`
	// Waiting are those of a Selector's Matches.
	Waiting []WaitingTable `json:",omitempty"`
	// Retired has, in a Mark, the Membership of the tables that were last dropped or renamed out of the selection.
	Retired []uint32 `json:",omitempty"`
	// Incomplete says that a Selector has found further tables, which are not published.
	Incomplete bool `json:",omitempty"`
	// CompleteBefore is, in the Mark of an Incomplete publication, the oldest running transaction of the last look
	// before it became so.
	CompleteBefore string `json:",omitempty"`
}

// OIDs are those of the tables.
func (p *Published) OIDs() []uint32 {
	oids := make([]uint32, len(p.Tables))
	for i, t := range p.Tables {
		oids[i] = t.OID
	}
	return oids
}

// OwnNames says that rows of partitions come under the names of these.
func (p *Published) OwnNames() bool {
	return !p.ViaRoot && slices.ContainsFunc(p.Tables, func(t PublishedTable) bool { return t.Partitioned })
}

// Looked is when the publication was read: every transaction older than OldestXID had ended before the WAL ended there, and
// none from NextXID on. A stored mark may lack NextXID.
type Looked struct {
	LSN       pglogrepl.LSN
	OldestXID string
	NextXID   string `json:",omitempty"`
}

// after says that a transaction may have ended by then. Its id is without the epoch.
func (l *Looked) after(xid uint32) bool {
	if l == nil || l.NextXID == "" {
		return false
	}
	next, err := strconv.ParseUint(l.NextXID, 10, 64)
	return err == nil && int32(xid-uint32(next)) < 0 // ids go round
}

// IsElsewhere says that another database cluster is looked at. Its publication is another one,
// and says nothing about ours.
func (p *Published) IsElsewhere(systemID string) bool {
	return p != nil && p.SystemID != "" && systemID != "" && p.SystemID != systemID
}

var publicationSQL = `
select oid, pubinsert, pubupdate, pubdelete, pubtruncate, pubviaroot, puballtables, xmin::text,
       pubowner, ` + ownerWrittenSQL("pg_publication", "p.oid") + `
  from pg_publication p where pubname = $1`

// CheckPublication says whether the publication publishes every inserted row of
// the tables. A *problem.Error is a definite answer; other errors mean that there was
// none.
func CheckPublication(ctx context.Context, conn *pgx.Conn, name string, tables []Table) (*Published, error) {
	return Coverage{Publication: name, Named: tables}.check(ctx, conn)
}

// CheckPublicationSince is CheckPublication for the publication of a Mark. Its PendingPartitions include those that were
// attached since then.
func CheckPublicationSince(ctx context.Context, conn *pgx.Conn, mark ParsedMark, tables []Table) (*Published, error) {
	return Coverage{Publication: mark.name(), Named: tables, Stored: mark.before}.check(ctx, conn)
}

const versionSQL = `select current_setting('server_version_num')::int`

// VersionKey names the server_version_num that Inspect and CheckServer leave on their connection.
const VersionKey = "walpost.version"

func serverVersion(ctx context.Context, conn *pgx.Conn) (int, error) {
	version, known := conn.PgConn().CustomData()[VersionKey].(int)
	if known {
		return version, nil
	}
	err := conn.QueryRow(ctx, versionSQL).Scan(&version)
	return version, err
}

// FindPublication looks a publication up; nil means that there is none.
func FindPublication(ctx context.Context, conn *pgx.Conn, name string) (*Publication, error) {
	p, _, err := findPublicationAndTables(ctx, conn, name, nil)
	return p, err
}

// AddPublicationQuery is FindPublication as a part of a batch.
func AddPublicationQuery(b *pg.Batch, name string, found **Publication) {
	p := &Publication{Name: name}
	b.Add(publicationSQL, []any{name}, []any{
		&p.OID, &p.Insert, &p.Update, &p.Delete, &p.Truncate, &p.ViaRoot, &p.AllTables, &p.Version, &p.Owner.Role, &p.Owner.Written,
	}, func() error {
		*found = p
		return nil
	})
}

func findPublicationAndTables(ctx context.Context, conn *pgx.Conn, name string, tables []Table) (publication *Publication, found foundTables, err error) {
	var b pg.Batch
	AddPublicationQuery(&b, name, &publication)
	found.addQuery(&b, tables)
	if err := b.Run(ctx, conn); err != nil {
		return nil, found, Describe("look up publication "+quote(name), err)
	}
	return publication, found, nil
}

const parentsSQL = `select array(select distinct inhparent from pg_inherits where inhparent = any ($1::oid[]))`

// CheckComplete refuses what keeps rows or columns of an outbox table out of the stream. A
// connector leaves some out on purpose.
func CheckComplete(ctx context.Context, conn *pgx.Conn, p *Published, tables []Table) error {
	if len(p.Tables) == 0 {
		return checkMessagesOnly(ctx, conn, p)
	}
	var parents []uint32
	if err := conn.QueryRow(ctx, parentsSQL, p.OIDs()).Scan(&parents); err != nil {
		return Describe("check for tables that inherit from the outbox", err)
	}
	return checkComplete(ctx, conn, p, tables, parents)
}

// checkComplete is CheckComplete with the result of parentsSQL.
func checkComplete(ctx context.Context, conn *pgx.Conn, p *Published, tables []Table, parents []uint32) error {
	for _, t := range p.Tables {
		if err := checkColumns(ctx, conn, p, &t); err != nil {
			return err
		}
		if t.Partitioned || !slices.Contains(parents, t.OID) {
			continue
		}
		if err := CheckChildren(ctx, conn, t.Table, t.OID, tables); err != nil {
			return err
		}
	}
	return nil
}

// checkMessagesOnly refuses a publication with tables where only logical messages are events: the rows would
// be skipped.
func checkMessagesOnly(ctx context.Context, conn *pgx.Conn, p *Published) error {
	others, err := OtherTables(ctx, conn, p)
	if err != nil || len(others) == 0 {
		return err
	}
	return &problem.Error{
		Kind: ErrPublication,
		Text: fmt.Sprintf("publication %q has tables, such as %s, and source message publishes no rows", p.Name, others[0]),
		Fix:  problem.Plain("if that is the outbox, omit --source message; if not, choose other names with --slot and --publication"),
	}
}

// checkColumns refuses a column list that leaves columns out. The stream looks then as if the
// table did not have them: events would lack headers, or could not be made.
func checkColumns(ctx context.Context, conn *pgx.Conn, p *Published, t *PublishedTable) error {
	if t.Columns == nil {
		return nil
	}
	defs, err := describeTables(ctx, conn, []Table{t.Table}, p.Name)
	def := defs[t.Table]
	if err != nil || def == nil {
		return err
	}
	var hidden []string
	for _, c := range def.Columns {
		if !slices.Contains(t.Columns, c.Name) {
			hidden = append(hidden, pg.QuoteIfNeeded(c.Name))
		}
	}
	if len(hidden) == 0 {
		return nil
	}
	return &problem.Error{
		Kind: ErrPublication,
		Text: fmt.Sprintf("publication %q leaves out columns of %s: %s", p.Name, t.Table, strings.Join(hidden, ", ")),
		Fix:  problem.Plain(publishAnew(p.Name, t.Table) + "; rows written meanwhile are shown as a gap"),
	}
}

// publishAnew takes a row filter or a column list off. Other tables stay as they are.
func publishAnew(publication string, t Table) string {
	name := pg.QuoteIdent(publication)
	return "publish the whole table: begin; alter publication " + name + " drop table " + t.Quoted() + "; alter publication " + name + " add table " + t.Quoted() + "; commit"
}

const otherTablesSQL = `
select p.schemaname, p.tablename
  from %s p
 where p.pubname = $1
   and not exists (select from unnest($2::bigint[]) as ours (oid)
                    where p.relid = ours.oid::oid or ours.oid::oid in (select relid::oid from pg_partition_ancestors(p.relid::regclass)))
 order by 1, 2 limit 10`

// OtherTables lists up to ten tables in the publication that are none of the
// outbox tables.
func OtherTables(ctx context.Context, conn *pgx.Conn, p *Published) ([]Table, error) {
	return QueryAll[Table](ctx, conn, "look up publication "+quote(p.Name), fmt.Sprintf(otherTablesSQL, pg.PublishedTables(conn)), p.Name, p.OIDs())
}
