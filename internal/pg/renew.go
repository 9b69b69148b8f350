package pg

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Renewed makes every connection with cfg take its user, password and TLS settings from the result of read.
// If read fails, those of cfg are used. The servers stay those of cfg.
func Renewed(cfg *pgx.ConnConfig, read func() (*pgx.ConnConfig, error)) *pgx.ConnConfig {
	login := cfg.AfterNetConnect
	cfg = cfg.Copy()
	// It travels with every copy of the configuration; prepare calls it, and it takes itself out.
	cfg.AfterNetConnect = func(_ context.Context, old *pgconn.Config, conn net.Conn) (net.Conn, error) {
		old.AfterNetConnect = login           // see WithTokens
		if fresh, err := read(); err == nil { // else another program is writing the file
			old.User, old.Password = fresh.User, fresh.Password
			takeTLS(old, &fresh.Config)
		}
		return conn, nil
	}
	return cfg
}

// Target names the servers and the database of a configuration, which Renewed does not change.
func Target(cfg *pgx.ConnConfig) string {
	return strings.Join(slices.Sorted(slices.Values(servers(&cfg.Config))), ",") + "/" + cfg.Database
}

func renew(cfg *pgconn.Config) {
	if cfg.AfterNetConnect != nil {
		_, _ = cfg.AfterNetConnect(context.Background(), cfg, nil)
	}
}

// takeTLS gives each attempt of cfg the TLS settings of the same attempt in fresh. An
// address can have two: with TLS, and without.
func takeTLS(cfg, fresh *pgconn.Config) {
	given := make(map[string][]*pgconn.FallbackConfig)
	for _, f := range attempts(fresh) {
		at := address(f.Host, f.Port)
		given[at] = append(given[at], f)
	}
	own := attempts(cfg)
	for _, f := range own {
		at := address(f.Host, f.Port)
		if len(given[at]) > 0 {
			f.TLSConfig, given[at] = given[at][0].TLSConfig, given[at][1:]
		}
	}
	cfg.TLSConfig, cfg.Fallbacks = own[0].TLSConfig, own[1:]
}

// attempts are copies of what is tried, in order.
func attempts(cfg *pgconn.Config) []*pgconn.FallbackConfig {
	list := []*pgconn.FallbackConfig{{Host: cfg.Host, Port: cfg.Port, TLSConfig: cfg.TLSConfig}}
	for _, f := range cfg.Fallbacks {
		list = append(list, &pgconn.FallbackConfig{Host: f.Host, Port: f.Port, TLSConfig: f.TLSConfig})
	}
	return list
}
