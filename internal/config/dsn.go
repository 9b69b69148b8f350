package config

import (
	"errors"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/smallfile"
	"github.com/walpost/walpost/internal/pg"
)

const dsnKey = "postgres.dsn"

// LoadDSN translates and checks a connection string as Load does postgres.dsn, and returns a configuration with only
// that string and its warnings. Every other flag that takes a DSN uses it. place is the name of the flag or variable.
func LoadDSN(place, dsn string, src Sources) (*Config, error) {
	l := newLoader(src)
	l.cfg.Postgres.DSN = dsn
	l.cfg.origins[dsnKey] = Origin{place: place}
	l.checkDSN()
	if len(l.errs) > 0 {
		return nil, l.errs
	}
	return l.cfg, nil
}

// checkDSN never quotes the connection string, nor what the driver says about
// it: in a broken one any part can be the password.
func (l *loader) checkDSN() {
	const name = dsnKey
	if l.bad[name] {
		return
	}
	if l.cfg.Postgres.DSN == "" {
		if l.needs(NeedPostgres) && l.env["PGHOST"] == "" && l.env["PGHOSTADDR"] == "" && l.env["PGSERVICE"] == "" {
			l.failAt(name, "no PostgreSQL server is configured", "set --dsn-file, WALPOST_DSN or --dsn; or libpq's PGHOST or PGSERVICE")
		}
		l.checkDriverFiles()
		return
	}
	if !l.adoptDSN() || !l.checkDriverFiles() {
		return
	}
	conn, err := ParseDSN(l.cfg.Postgres.DSN)
	if err != nil {
		l.failAt(name, err.Error(), problem.Hint(err))
		return
	}
	if l.cfg.origins[name].place == "--dsn" && hasPassword(l.cfg.Postgres.DSN) {
		l.warn("every user of this machine can read the password in --dsn", "use --dsn-file, WALPOST_DSN or the password file")
	}
	if l.place(name) == "--consumer-dsn" && hasPassword(l.cfg.Postgres.DSN) {
		l.warn("every user of this machine can read the password in --consumer-dsn", "use "+ConsumerDSNEnv+" or the password file")
	}
	if l.needs(NeedSink) && pg.Unverified(&conn.Config) {
		l.warn("the PostgreSQL server certificate is not verified, so an attacker on the network can impersonate the server",
			"set sslmode=verify-full and sslrootcert in the DSN")
	}
}

// checkDriverFiles reports whether the files that the DSN names are within the size limit, and validly encoded.
func (l *loader) checkDriverFiles() bool {
	c, ok := splitDSN(l.cfg.Postgres.DSN)
	if !ok {
		c = &connString{}
	}
	for _, name := range []string{"sslrootcert", "sslcert", "sslkey", "passfile", "servicefile"} {
		path, given := c.get(name)
		if !given {
			name = "PG" + strings.ToUpper(name)
			path = l.env[name]
		}
		if path == "" {
			continue
		}
		if _, err := l.src.ReadFile(path); errors.Is(err, smallfile.ErrTooLarge) || errors.Is(err, smallfile.ErrEncoding) {
			l.failAt(dsnKey, name+": "+fileFault(err), "correct the path or the file")
			return false
		}
	}
	return true
}

// adoptDSN replaces an application's connection string with libpq's form of it.
func (l *loader) adoptDSN() bool {
	envMode := l.env["PGSSLMODE"]
	dsn, ignored, bad := translateDSN(strings.TrimSpace(l.cfg.Postgres.DSN), envMode)
	if bad != nil {
		l.failAt(dsnKey, bad.Text, bad.Hint())
		return false
	}
	l.cfg.Postgres.DSN, l.cfg.shownDSN = dsn, maskDSN(dsn)
	if read := l.cfg.reread[dsnKey]; read != nil {
		l.cfg.reread[dsnKey] = func() string {
			dsn, _, _ := translateDSN(read(), envMode)
			return dsn
		}
	}
	if len(ignored) == 0 {
		return true
	}
	hint := "they configure the application's driver; remove them to silence this warning"
	if slices.ContainsFunc(ignored, func(name string) bool { return strings.HasSuffix(fold(name), "schema") || fold(name) == "searchpath" }) {
		hint = "walpost takes the outbox's schema from postgres.tables: write schema.table there; a consumer's schema comes from --schema"
	}
	l.warn(l.place(dsnKey)+": ignored parameters: "+strings.Join(ignored, ", "), hint)
	return true
}
