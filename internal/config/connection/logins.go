package connection

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/smallfile"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/cloudlogin"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
)

// A token source renews for the life of the process, so all clients with the same login share one.
var (
	tokenSources sync.Map                   // *cloudlogin.Source, by the settings that made it
	tokenLog     atomic.Pointer[zap.Logger] // the relay's; nil in other commands
)

// LogRenewalsTo sets the logger that is warned when a login token cannot be renewed.
func LogRenewalsTo(log *zap.Logger) { tokenLog.Store(log) }

// sharedSource keeps source unless there is one for these settings already. An unused source does nothing.
func sharedSource(source *cloudlogin.Source, settings ...any) *cloudlogin.Source {
	shared, _ := tokenSources.LoadOrStore(fmt.Sprintf("%#v", settings), source)
	return shared.(*cloudlogin.Source)
}

func warnOfRenewal(err *cloudlogin.Error) {
	if log := tokenLog.Load(); log != nil {
		log.Warn("cannot renew a login token; the current one is still valid", zap.Error(err), zap.String("hint", err.Hint()))
	}
}

// Postgres returns the settings with which the relay and all commands connect to the configured database.
// Each connection reads the DSN's file and the TLS files again, and gets a current token if the login uses one.
func Postgres(cfg *config.Config) (*pgx.ConnConfig, error) {
	dsn := cfg.Postgres.DSN
	reread := cfg.Reread("postgres.dsn")
	current := func() (*pgx.ConnConfig, error) {
		if reread == nil {
			return config.ParseDSN(dsn)
		}
		return config.ParseDSN(cmp.Or(reread(), dsn))
	}
	conn, err := config.ParseDSN(dsn)
	if err != nil && reread != nil {
		conn, err = config.ParseDSNWithoutKey(dsn) // the file may name another key since the configuration was loaded
	}
	if err != nil {
		return nil, err
	}
	pg.SetOwnerCheck(conn, cfg.Postgres.Owners, cfg.Postgres.IsSelected)
	if token := cfg.Postgres.Token; token.Source != "" {
		source := sharedSource(cloudlogin.Postgres(token, conn.Host, cloudlogin.Env{ReadFile: smallfile.Read, Warn: warnOfRenewal}), token, conn.Host)
		conn = pg.WithTokens(conn, pg.Tokens{Token: source.Token, Refused: refusal(source)})
	}
	return pg.Renewed(conn, current), nil
}

// kafkaOAuth returns nil unless the mechanism is OAUTHBEARER.
func kafkaOAuth(cfg *config.Config, readFile func(path string) ([]byte, error)) *client.OAuth {
	login := cfg.Kafka.SASL
	if login.Mechanism != config.SASLOAuthBearer {
		return nil
	}
	env := cloudlogin.Env{ReadFile: readFile, ClientSecret: cfg.Reread("kafka.sasl.oauth.client_secret"), Warn: warnOfRenewal}
	source := sharedSource(cloudlogin.Kafka(&cfg.Kafka, env), login, cfg.Kafka.Brokers)
	return &client.OAuth{
		Token:      func(ctx context.Context) (string, error) { return source.Token(ctx, "", "") },
		Refused:    refusal(source),
		Extensions: login.OAuth.Extensions,
	}
}

func refusal(source *cloudlogin.Source) func() string {
	return func() string {
		source.Refused()
		return source.RefusalHint()
	}
}
