package main

import (
	"context"

	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proxy"
)

// postgresLinks delay PostgreSQL, and not Kafka. There are none if the part is not selected.
func (f *farBench) postgresLinks() []link { return f.linksAt(partPostgres, f.opt.postgresRTTs) }

// measureDistantPostgres drains a backlog of single-row transactions through a proxy before PostgreSQL. The
// relay's kernel sees only the round trip to that proxy, as with a sidecar.
func (f *farBench) measureDistantPostgres(ctx context.Context) error {
	if !f.opt.wants(partPostgres) {
		return nil
	}
	var err error
	if f.postgres, err = proxy.New(f.pg.Addr()); err != nil {
		return err
	}
	defer f.postgres.Close()
	if err := f.exec(ctx, dropChecksSQL); err != nil { // as for the scenario single
		return err
	}
	end, err := f.writeBacklog(ctx, f.opt.events, 1)
	if err != nil {
		return err
	}
	return f.drainRounds(ctx, end, f.postgresLinks()...)
}

// dsnOver returns PostgreSQL's connection string for a link.
func (f *farBench) dsnOver(l link) string {
	if l.part == partPostgres {
		return f.pg.DSNVia(f.postgres.Addr(), database, pgserver.Superuser, "")
	}
	return f.pg.DSN(database)
}
