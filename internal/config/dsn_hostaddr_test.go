package config

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestHostAddr(t *testing.T) {
	services := filepath.Join(t.TempDir(), "services")
	must.OK(t, os.WriteFile(services, []byte("[lone]\nhostaddr=192.0.2.1\n[named]\nhost=db\n"), 0o600))
	t.Setenv("PGSERVICEFILE", services)
	t.Setenv("PGHOST", "default")
	t.Setenv("PGPORT", "5432")
	const refused = ""
	for _, test := range []struct{ dsn, variable, want string }{
		{"hostaddr=192.0.2.1 dbname=shop", "", "192.0.2.1:5432"},
		{"hostaddr=192.0.2.1,2001:db8::1 port=1,2", "", "192.0.2.1:1, [2001:db8::1]:2"},
		{"postgres:///shop?hostaddr=192.0.2.1", "", "192.0.2.1:5432"},
		{"postgres://u:p@:6432/shop?hostaddr=192.0.2.1", "", "192.0.2.1:6432"},
		{"service=lone", "", "192.0.2.1:5432"},
		{"", "192.0.2.1", "192.0.2.1:5432"},
		{"host=db hostaddr=''", "192.0.2.1", "db:5432"},
		{"host=db hostaddr=192.0.2.1", "", refused},
		{"postgres://u@db/shop?hostaddr=192.0.2.1", "", refused},
		{"service=named hostaddr=192.0.2.1", "", refused},
		{"host=db", "192.0.2.1", refused},
	} {
		t.Setenv("PGHOSTADDR", test.variable)
		cfg, err := ParseDSN(test.dsn)
		if test.want == refused {
			if err == nil || problem.Hint(err) == "" {
				t.Errorf("%q: got %v, want an error with a hint", test.dsn, err)
			}
			continue
		}
		must.OK(t, err)
		if _, sent := cfg.RuntimeParams["hostaddr"]; sent || pg.Address(cfg) != test.want {
			t.Errorf("%q: got %s with %v, want %s", test.dsn, pg.Address(cfg), cfg.RuntimeParams, test.want)
		}
	}
}
