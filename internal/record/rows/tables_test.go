package rows

import (
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
)

func TestRenamedTableWithASpaceInItsName(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	testkit.Exec(t, dsn, `create table "my outbox" (id bigint)`,
		`insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, tables)
		 values ('orders', '', 1, '0/1', '', array['"my outbox"'::regclass::oid || ' public."my outbox"'])`,
		`alter table "my outbox" rename to retired`, `create table "my outbox" (id bigint)`)
	conn := testkit.Connect(t, dsn)
	name := slot.Table{Schema: "public", Name: "my outbox"}
	def, err := slot.FindTable(t.Context(), conn, name)
	must.OK(t, err)

	o := Outbox{Current: []*slot.Definition{def}}
	must.OK(t, o.findRenamed(t.Context(), conn, "orders"))
	older, were := o.Older, o.Were
	if len(older) != 1 || older[0].Name != "retired" || were[older[0].OID] != name {
		t.Errorf("got %v with the former names %v, want public.retired as %s", older, were, name)
	}
}
