package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/command/locatecmd"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
)

// dsnFlags are the flags that take a connection string. A new one passes it to config.LoadDSN.
var dsnFlags = []string{"consumer-dsn", "dsn", "dsn-file"}

func TestDSNFlagsAreListed(t *testing.T) {
	t.Parallel()
	takesDSN := regexp.MustCompile(`^\S*dsn|connection string`)
	commands := []*cobra.Command{newRootCommand(&app{})}
	for i := 0; i < len(commands); i++ {
		commands = append(commands, commands[i].Commands()...)
		commands[i].LocalFlags().VisitAll(func(f *pflag.Flag) {
			if takesDSN.MatchString(f.Name+" "+f.Usage) && !slices.Contains(dsnFlags, f.Name) {
				t.Errorf("%s --%s is not in dsnFlags", commands[i].CommandPath(), f.Name)
			}
		})
	}
}

func TestDSNFlagsReadAlike(t *testing.T) {
	t.Parallel()
	for _, dsn := range []string{
		"postgres://app@127.0.0.1:1/billing?sslmode=verify-full&ssl=true",
		"jdbc:postgresql://127.0.0.1:1/billing?user=app&sslmode=verify-full",
		"postgresql+psycopg://app@127.0.0.1:1/billing?sslmode=verify-full",
		"postgresql://app@127.0.0.1:1/billing?schema=public&connection_limit=5&sslmode=verify-full",
		"Host=127.0.0.1;Port=1;Database=billing;Username=app;SSL Mode=VerifyFull",
	} {
		file := filepath.Join(t.TempDir(), "dsn")
		must.OK(t, os.WriteFile(file, []byte(dsn), 0o600))
		read := map[string]*pgx.ConnConfig{config.ConsumerDSNEnv: consumerDatabaseOf(t, []string{config.ConsumerDSNEnv + "=" + dsn})}
		for _, flag := range dsnFlags {
			value := dsn
			if flag == "dsn-file" {
				value = file
			}
			read[flag] = consumerDatabaseOf(t, nil, "--"+flag, value)
		}
		for place, got := range read {
			if got.ConnString() != read["dsn"].ConnString() || got.TLSConfig == nil || got.TLSConfig.InsecureSkipVerify || pg.Address(got) != "127.0.0.1:1" {
				t.Errorf("%s reads %q as %q", place, dsn, got.ConnString())
			}
		}
	}
}

// consumerDatabaseOf returns the settings with which locate would connect to the consumer's database.
func consumerDatabaseOf(t *testing.T, environ []string, flags ...string) *pgx.ConnConfig {
	t.Helper()
	a := &app{}
	a.Environ = environ
	a.ReadFile = os.ReadFile
	a.Stderr = io.Discard
	cmd, _, err := newRootCommand(a).Find([]string{"locate"})
	must.OK(t, err)
	must.OK(t, cmd.ParseFlags(flags))
	cfg, err := a.load(cmd, 0)
	must.OK(t, err)
	database, err := locatecmd.ConsumerDatabase(&a.App, cfg, cmd.Flag("consumer-dsn").Value.String())
	must.OK(t, err)
	return database
}
