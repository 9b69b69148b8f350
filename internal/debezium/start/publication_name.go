package start

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// maxNameBytes is the length at which PostgreSQL truncates a name.
const maxNameBytes = 63

// OwnPublication returns the name of the publication that walpost creates for a slot instead of Debezium's default one.
// A name that is too long ends with a digest of the slot's name. The result is a stored format.
func OwnPublication(slot string) string {
	name := "walpost_" + slot
	if len(name) <= maxNameBytes {
		return name
	}
	digest := fmt.Sprintf("_%.4x", sha256.Sum256([]byte(slot)))
	return name[:maxNameBytes-len(digest)] + digest
}

const choosePublicationSQL = `
select case when exists (select from pg_publication where pubname = $1::text) then $1::text
            when exists (select from pg_publication where pubname = $2::text)
              or exists (select from pg_replication_slots where slot_name = $3::text) then $2::text
            else $1::text end`

// ChoosePublication returns the publication of a connector whose file names none. Other connectors use Debezium's
// default name too, and would silently get only inserts from a publication that walpost has created. So a new
// installation gets OwnPublication, and keeps it if the default one appears later.
func ChoosePublication(ctx context.Context, conn *pgx.Conn, slot, debeziums string) (name string, _ error) {
	if err := conn.QueryRow(ctx, choosePublicationSQL, OwnPublication(slot), debeziums, slot).Scan(&name); err != nil {
		return "", pg.Describe(err)
	}
	return name, nil
}
