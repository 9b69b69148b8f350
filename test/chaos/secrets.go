package main

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit/kafkaserver"
)

const (
	relayRole     = "relay"
	firstPassword = "first"
)

// secrets are the relay's passwords. It has them from files.
type secrets struct {
	bench     *bench
	kafkaFile string

	mu       sync.Mutex
	password string // for PostgreSQL
}

func newSecrets(b *bench) (*secrets, error) {
	s := &secrets{bench: b, kafkaFile: filepath.Join(b.dir, "kafka-password"), password: firstPassword}
	return s, replaceFile(s.kafkaFile, kafkaserver.Password)
}

// replaceFile writes a file so that a reader finds the old content or the new one.
func replaceFile(path, content string) error {
	if err := os.WriteFile(path+".new", []byte(content+"\n"), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func (s *secrets) postgres() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.password
}

// grant makes the relay's role, with the rights that "init --print" proposes.
func (s *secrets) grant(ctx context.Context) error {
	const tables = `select, insert, update, delete on`
	err := s.bench.servers.statements(ctx,
		`create role `+relayRole+` login replication password '`+firstPassword+`'`,
		`grant usage on schema walpost to `+relayRole,
		`grant `+tables+` all tables in schema walpost to `+relayRole,
		`alter default privileges in schema walpost grant `+tables+` tables to `+relayRole,
		`grant select on all tables in schema public to `+relayRole,
		`grant select on all sequences in schema public to `+relayRole,
		`alter default privileges in schema public grant select on sequences to `+relayRole,
		`alter default privileges in schema public grant select on tables to `+relayRole)
	if err != nil || s.bench.servers.shares == 0 {
		return err
	}
	return s.bench.servers.statements(ctx, `grant update (published_at) on public.outbox_events to `+relayRole)
}

// secretFaults replace passwords: the old one works no longer, the new one is in the file.
func secretFaults() []fault {
	return []fault{
		{"pg-password", "the password for PostgreSQL is replaced, and the relay's connections end", postgresDomain, 0, pgPassword},
		{"kafka-password", "the password for Kafka is replaced, and the relay's connections end", kafkaDomain, 0, kafkaPassword},
	}
}

// rotate does both in either order: there is a moment in which the two do not fit.
func rotate(ctx context.Context, r *rand.Rand, file, server func() error) error {
	steps := []func() error{file, server}
	if r.IntN(2) == 0 {
		steps[0], steps[1] = server, file
	}
	if err := steps[0](); err != nil {
		return err
	}
	pause(ctx, between(r, 0, time.Second))
	return steps[1]()
}

func pgPassword(ctx context.Context, b *bench, r *rand.Rand) error {
	next := fmt.Sprintf("secret-%d", r.Uint64())
	err := rotate(ctx, r, func() error {
		b.secrets.mu.Lock()
		b.secrets.password = next
		b.secrets.mu.Unlock()
		var errs []error
		for _, i := range b.instances() {
			errs = append(errs, i.rewriteDSN())
		}
		return errors.Join(errs...)
	}, func() error {
		return b.servers.statements(ctx, `alter role `+relayRole+` password '`+next+`'`)
	})
	if err != nil {
		return err
	}
	return b.servers.query(ctx, func(db *pgx.Conn) error {
		_, err := db.Exec(ctx, `select pg_terminate_backend(pid) from pg_stat_activity where usename = $1`, relayRole)
		return err
	})
}

func (i *instance) rewriteDSN() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return replaceFile(i.dsnFile, i.dsn(i.hosts))
}

func kafkaPassword(ctx context.Context, b *bench, r *rand.Rand) error {
	next := fmt.Sprintf("secret-%d", r.Uint64())
	err := rotate(ctx, r,
		func() error { return replaceFile(b.secrets.kafkaFile, next) },
		func() error { return b.credential(ctx, next) })
	if err != nil {
		return err
	}
	pause(ctx, 300*time.Millisecond) // until all brokers know it
	for _, line := range b.lines() {
		line.Cut()
	}
	return nil
}

// credential gives the relay's user another password.
func (b *bench) credential(ctx context.Context, password string) error {
	const iterations = 4096
	salt := []byte("salt of the bench")
	salted, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	if err != nil {
		return err
	}
	return b.ask(ctx, func(client *kafka.Client) error {
		response, err := client.AlterUserScramCredentials(ctx, &kafka.AlterUserScramCredentialsRequest{Upsertions: []kafka.UserScramCredentialsUpsertion{{
			Name: kafkaserver.User, Mechanism: kafka.ScramMechanismSha256, Iterations: iterations, Salt: salt, SaltedPassword: salted,
		}}})
		if err != nil {
			return err
		}
		for _, user := range response.Results {
			err = errors.Join(err, user.Error)
		}
		return err
	})
}
