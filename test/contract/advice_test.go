package contract

import (
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func named(t *testing.T, name string) example {
	t.Helper()
	i := slices.IndexFunc(examples, func(e example) bool { return e.name == name })
	if i < 0 {
		t.Fatalf("there is no example %s", name)
	}
	return examples[i]
}

// TestExamplesWriteMessages: the events of a writer without a table are those that it has committed, in their order.
func TestExamplesWriteMessages(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	for _, name := range []string{"Java JDBC", "Node.js"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := named(t, name).prepare(t)
			e.env = append(slices.Clone(e.env), "OUTBOX=message")
			a := newArenaWith(t, e, "--source", "message")
			a.startWriter(20, 0).must(0)
			a.publish(18, "--source", "message")
			versions := map[string]int{}
			for _, r := range a.records() {
				versions[string(r.Key)]++
				if version, _ := r.Header("aggregate_version"); string(version) != strconv.Itoa(versions[string(r.Key)]) || !strings.Contains(string(r.Value), `"amount": 1`) {
					t.Errorf("event %d of %s has the version %s, and says %s", versions[string(r.Key)], r.Key, version, r.Value)
				}
			}
			for account, n := range versions {
				if want := a.number(`select version from account where id = $1`, account); n != want {
					t.Errorf("%s has %d events, want %d", account, n, want)
				}
			}
		})
	}
}

// TestLoadedAggregate: an aggregate that is in the session already is read again when it is
// locked. Else two events have the same version.
func TestLoadedAggregate(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	here, err := filepath.Abs("testdata")
	must.OK(t, err)
	for name, run := range map[string][]string{
		"Python SQLAlchemy": {"python3", filepath.Join(here, "loaded.py")},
		"Spring JPA":        {"java", "-XX:TieredStopAtLevel=1", "-cp", springClassPath, filepath.Join(here, "Loaded.java")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := named(t, name)
			e.run = run
			a := newArena(t, e.prepare(t))
			var args []string
			if name == "Spring JPA" {
				u, err := url.Parse(a.url)
				must.OK(t, err)
				password, _ := u.User.Password()
				args = []string{
					"--spring.datasource.url=jdbc:postgresql://" + u.Host + u.Path + "?" + u.RawQuery, "--spring.datasource.username=" + u.User.Username(),
					"--spring.datasource.password=" + password, "--walpost.auto-startup=false",
				}
			}
			if err := a.start(args...).exit(0); err != nil {
				t.Error(err)
			}
			want := []string{"3 3", "1 2 3"}
			if got := a.lines(`select balance || ' ' || version from account where id = 'acct-0'
				union all select string_agg(aggregate_version::text, ' ' order by seq) from outbox_events`); !slices.Equal(got, want) {
				t.Errorf("balance and version, and the events' versions: %q, want %q", got, want)
			}
		})
	}
}
