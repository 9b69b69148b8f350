package logging

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestScrub(t *testing.T) {
	t.Parallel()
	tests := map[string]string{
		"postgres://walpost:hunter2@db:5432/shop":                "postgres://walpost:********@db:5432/shop",
		"cannot parse `postgresql://u:p@hunter2@db/x`: no":       "cannot parse `postgresql://u:********@db/x`: no",
		"dial postgres://u:hunter2@a/x: refused (u@b)":           "dial postgres://u:********@a/x: refused (u@b)",
		"postgres://walpost@db/shop":                             "postgres://walpost@db/shop",
		"postgres://db/shop?password=hunter2&sslmode=require":    "postgres://db/shop?password=********&sslmode=require",
		"host=db password=hunter2 dbname=shop":                   "host=db password=******** dbname=shop",
		"host=db password='hun ter2' dbname=shop":                "host=db password=******** dbname=shop",
		`host=db password = 'it\'s hunter2' dbname=shop`:         "host=db password = ******** dbname=shop",
		"host=db password='hunter2":                              "host=db password=********",
		"sslpassword=hunter2 PASSWORD=hunter2":                   "sslpassword=******** PASSWORD=********",
		`{"user":"u","password":"hun\"ter2","port":1}`:           `{"user":"u","password":"********","port":1}`,
		`{"sasl.password" : "hunter2"}`:                          `{"sasl.password" : "********"}`,
		"sasl.jaas.config=org.x.Plain required password=\"a\";":  "sasl.jaas.config=********",
		"Authorization: Bearer eyJhbGciOi.hunter2":               "Authorization: Bearer ********",
		"client_secret=hunter2":                                  "client_secret=********",
		"password authentication failed for user \"walpost\"":    "password authentication failed for user \"walpost\"",
		"failed to connect to `user=u database=d`: dial tcp: no": "failed to connect to `user=u database=d`: dial tcp: no",
		"topic outbox.event.order: 3 records at 0/16B3748":       "topic outbox.event.order: 3 records at 0/16B3748",
		"alter role u password 'hun''ter2' login":                "alter role u password ******** login",
		"ALTER ROLE u ENCRYPTED PASSWORD\tE'hun\\'ter2":          "ALTER ROLE u ENCRYPTED PASSWORD\tE********",
		"sasl.jaas.config: org.x.Plain required password=a;":     "sasl.jaas.config: ********",
		"sasl.jaas.config: it names a Java class":                "sasl.jaas.config: it names a Java class",
		"cannot accept \x00relay\x00hunter2":                     "cannot accept \x00relay\x00********",
		"Endpoint=sb://a/;SharedAccessKey=hunter2":               "Endpoint=sb://a/;SharedAccessKey=********",
		"bad db:5432/?X-Amz-Signature=0a1b&a=b":                  "bad db:5432/?X-Amz-Signature=********&a=b",
		"expired: eyJhbGciOi.eyJzdWIi.c2ln":                      "expired: ********",
		"expired: ya29.a0AfH6SMBx-hunter2-hunter2":               "expired: ********",
		"Authorization: Basic dTpodW50ZXIy":                      "Authorization: Basic ********",

		"the basic flow": "the basic flow",
		"":               "",
	}
	for text, want := range tests {
		got := Scrub(text)
		if got != want {
			t.Errorf("Scrub(%q):\n got %q\nwant %q", text, got, want)
		}
		if again := Scrub(got); again != got {
			t.Errorf("Scrub(%q) is not stable: %q", got, again)
		}
	}
}

func TestMaskKeepsNames(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"topic plans.basic quarantined since noon",
		"topic basic quarantined",
		"outbox.event.Basic  0198c5b2-7c1e-7000-8000-000000000000",
		"topic plans-bearer 2026-01-01",
		"a bearer certificate",
		`alter publication "token=1" add table "tenant_token=7"."outbox", "b"."secret=2"; grant usage on schema "password=3" to "token=4"`,
		`grant select on public."token=1", "token=2".outbox to relay`,
		`select from "token=1"."secret=2"`,
		`publication "token=1" lacks table tenant_token=7.outbox`,
		"event token=1 of table public.outbox cannot be published",
		`"walpost replay --table 'tenant_token=7.outbox' --event 'token=1'"`,
		"create role relay login password '...'",
	} {
		if got := Mask(text); got != text {
			t.Errorf("got  %s\nwant %s", got, text)
		}
	}
}

func TestMaskFindsSecretsBesideNames(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`drop table "token=" password=hunter2 "b"`,
		`create topic "a": refused "token=hunter2"`,
		"could not create topic with token=hunter2",
		"dbname=table password=hunter2",
		"password='my table hunter2'",
		`got "password=hunter2". Try again`,
		"table t password=hunter2",
		"n,,\x01auth=Bearer hunter2hunter2",
		"refused bearer hunter2hunter2",
		"refused Bearer hunterhunter",
		"Proxy-Authorization: basic hunter2hunter2",
		`{"Authorization":"bearer hunterhunter"}`,
		"refused Basic dXNlcjpodW50ZXIyMg==.",
		"refused basic dXNlcjpodW50Z",
		`could not create request "https://idp/token?client_secret=hunter2"`,
		`invalid grant for "client_secret=hunter2"`,
		`cannot create connection to "host=db;password=hunter2"`,
		`cannot drop table "https://registry/x?token=hunter2"`,
		"map[Authorization:[Basic hunter2hunter2]]",
		`Authorization: \"Basic hunter2hunter2\"`,
		`request:\nBearer hunter2hunter2`,
	} {
		if got := Mask(text); strings.Contains(got, "hunter") || strings.Contains(got, "odW50") {
			t.Errorf("the secret is shown: %q", got)
		}
	}
}

func TestLogKeepsIDsAndKeys(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	log, err := New(Options{Writer: &b})
	must.OK(t, err)
	log.Warn("refused", zap.String("event_id", "token=1"), zap.ByteString("key", []byte("token=2")), zap.String("table", "token=3.outbox"), zap.String("detail", "token=4"))
	Flush(log)
	if want := `"event_id":"token=1","key":"token=2","table":"token=3.outbox","detail":"token=********"`; !strings.Contains(b.String(), want) {
		t.Errorf("got %s", b.String())
	}
}

func TestMaskJSON(t *testing.T) {
	t.Parallel()
	const data = `{"key":"token=a","detail":"\\\"\": sasl.jaas.config=x \"y\"","headers":["a","token=b"],"plan":["a","password='c\\"],"n":{"token=d":1}}`
	const want = `{"key":"token=a","detail":"\\\"\": sasl.jaas.config=********","headers":["a","token=b"],"plan":["a","password=********\\"],"n":{"token=d":1}}`
	if got := string(MaskJSON([]byte(data))); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func FuzzScrub(f *testing.F) {
	f.Add("hunter2")
	f.Add("p@ss:w/ord'")
	f.Fuzz(func(t *testing.T, password string) {
		if len(password) < 4 || strings.ContainsAny(password, " \t\n\r\v\f'\"`&*") || strings.ContainsFunc(password, func(r rune) bool { return r < ' ' || r > '~' }) {
			return // cannot stand unquoted in a connection string
		}
		for _, text := range []string{
			"postgres://walpost:" + password + "@db/shop",
			"host=db password=" + password + " dbname=shop",
			"host=db password='" + strings.ReplaceAll(password, `\`, `\\`) + "' dbname=shop",
		} {
			// What the rest of the text spells by itself is no leak.
			if got := Scrub(text); strings.Contains(got, password) && !strings.Contains(Scrub(strings.Replace(text, password, "", 1)), password) {
				t.Errorf("Scrub(%q): got %q", text, got)
			}
		}
	})
}

// TestLongFieldsAreCut: one event must not fill the disk that the log is on.
func TestLongFieldsAreCut(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	log, err := New(Options{Writer: &b})
	must.OK(t, err)
	long := strings.Repeat("é", 1_000_000)
	log.Warn(long, zap.String("event_id", long), zap.ByteString("key", []byte(long)), zap.Error(errors.New(long)), zap.Strings("topics", []string{long}))
	if text := strings.Repeat("x", longest-20) + " postgres://walpost:hunter2@db/shop"; strings.Contains(Scrub(text), "hunt") {
		t.Error("a secret at the end of what is left is shown")
	}
	if b.Len() > 30_000 || !strings.Contains(b.String(), "(2000000 bytes)") {
		t.Errorf("the line has %d bytes", b.Len())
	}
}
