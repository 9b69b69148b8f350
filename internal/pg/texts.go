package pg

import (
	"context"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
)

// Holdable gives those of the texts that the database can hold. No row has one of the others, and a query
// that names one fails. The connection must not be in a transaction.
func Holdable(ctx context.Context, conn *pgx.Conn, texts []string) ([]string, error) {
	server := conn.PgConn()
	converts := !AnyBytes(server) && server.ParameterStatus("server_encoding") != "UTF8"
	held := make([]string, 0, len(texts))
	for _, text := range texts {
		if strings.ContainsRune(text, 0) || server.ParameterStatus("client_encoding") != noEncoding && !utf8.ValidString(text) {
			continue
		}
		if converts && utf8.RuneCountInString(text) < len(text) { // only the server knows which characters it has
			if _, err := conn.Exec(ctx, "select $1::text is null", text); SQLState(err) == pgerrcode.UntranslatableCharacter || SQLState(err) == pgerrcode.CharacterNotInRepertoire {
				continue
			} else if err != nil {
				return nil, Describe(err)
			}
		}
		held = append(held, text)
	}
	return held, nil
}
