package catalog

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestHintForChildren: a hypertable gets no advice to drop its chunks. TimescaleDB's catalog is a stand-in.
func TestHintForChildren(t *testing.T) {
	t.Parallel()
	conn := testkit.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	testkit.ExecOn(t, conn, `create schema _timescaledb_internal; create schema _timescaledb_catalog;
		create table _timescaledb_catalog.hypertable (schema_name name, table_name name);
		create table ordinary (); create table child () inherits (ordinary);
		create table hyper (); create table _timescaledb_internal._hyper_1_1_chunk () inherits (hyper);
		create table custom (); create table _hyper_2_2_chunk () inherits (custom);
		insert into _timescaledb_catalog.hypertable values ('public', 'custom')`)
	for name, drops := range map[string]bool{"ordinary": true, "hyper": false, "custom": false} {
		def, err := FindTable(t.Context(), conn, Table{Schema: "public", Name: name})
		must.OK(t, err)
		e, ok := Definite(CheckChildren(t.Context(), conn, def.Table, def.OID, nil))
		if !ok || e.Kind != ErrTable || strings.Contains(problem.Hint(e), "drop table") != drops || strings.Contains(e.Text, "hypertable") == drops {
			t.Errorf("%s: %#v", name, e)
		}
	}
}
