package contract

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// handlerEdit changes one source file of an example, as a team that has copied the example would.
type handlerEdit struct {
	file  string
	after map[string]string // the code to insert after each text
	// failing are the accounts for which the handler fails in a way that is particular to its framework.
	failing []string
	// declaresOutage is set if the handler reports an outage of a service for the account "outage", until the sequence outage passes 4.
	declaresOutage bool
}

// carelessPgxCode ends a handler in Go. It also ignores the results of its Commit and Rollback.
const carelessPgxCode = `
	_, _ = tx.Exec(ctx, "call audit()")
	switch m.AggregateID {
	case "handler-commits":
		_ = tx.Commit(ctx)
	case "panic":
		panic("a bug")
	case "rollback":
		_ = tx.Rollback(ctx)
	case "outage":
		if _, err := tx.Exec(ctx, "select 1 / (nextval('outage') / 5)"); err != nil {
			return outbox.Outage(err)
		}
	}
`

// carelessSQLCode is carelessPgxCode for database/sql.
var carelessSQLCode = strings.NewReplacer("Exec(", "ExecContext(", "(ctx)", "()").Replace(carelessPgxCode)

// carelessHandlers end each example's handler with "call audit()", and catch that statement's error.
var carelessHandlers = map[string]handlerEdit{
	"Go": {
		file: goLoop + "/consume.go",
		after: map[string]string{
			"m.AggregateID, deposited.Amount)\n": carelessPgxCode,
		},
		failing:        []string{"handler-commits", "panic", "rollback"},
		declaresOutage: true,
	},
	"Go pgx": {
		file:           goRunner + "/view.go",
		after:          map[string]string{"tx.Exec(ctx, upsertSQL, m.AggregateID, deposit.Amount)\n": carelessPgxCode},
		failing:        []string{"handler-commits", "panic", "rollback"},
		declaresOutage: true,
	},
	"Go SQL": {
		file:           goRunner + "/view.go",
		after:          map[string]string{"tx.ExecContext(ctx, upsertSQL, m.AggregateID, deposit.Amount)\n": carelessSQLCode},
		failing:        []string{"handler-commits", "panic", "rollback"},
		declaresOutage: true,
	},
	"Java JDBC": {
		file: "docs/examples/java/src/main/java/example/jdbc/JdbcExample.java",
		after: map[string]string{"upsert.executeUpdate();": `
			try { db.createStatement().execute("call audit()"); } catch (SQLException ignored) { }
			if (event.getString("aggregate_id").equals("error")) throw new StackOverflowError();
			if (event.getString("aggregate_id").equals("outage")
					&& db.createStatement().executeQuery("select where nextval('outage') <= 4").next()) throw new Inbox.Outage(new Exception());`},
		failing:        []string{"error"},
		declaresOutage: true,
	},
	"Spring JDBC": {
		file: springSources + "/template/JdbcTemplateExample.java",
		after: map[string]string{"deposit.amount());": `
			try { jdbc.update("call audit()"); } catch (org.springframework.dao.DuplicateKeyException ignored) { }` + carelessSpringCode},
		failing: []string{"error", "rollback-only"},
	},
	"Spring JPA": {
		file: springSources + "/jpa/JpaExample.java",
		after: map[string]string{"entities.persist(view);": `
			try { entities.createNativeQuery("call audit()").executeUpdate(); } catch (org.hibernate.exception.ConstraintViolationException ignored) { }` + carelessSpringCode},
		failing: []string{"error", "rollback-only"},
	},
	"Python psycopg": {
		file: "docs/examples/python/psycopg_example.py",
		after: map[string]string{"int(event.payload[\"amount\"])],\n    )": `
    try:
        db.execute("call audit()")
    except psycopg.errors.UniqueViolation:
        pass
    if event.aggregate_id == "rollback":
        raise psycopg.Rollback`},
		failing: []string{"rollback"},
	},
	"Python SQLAlchemy": {
		file: "docs/examples/python/sqlalchemy_example.py",
		after: map[string]string{"session.add(row)": `
    session.flush()
    try:
        session.connection().exec_driver_sql("call audit()")
    except Exception:
        pass
    if event.aggregate_id == "rollback":
        session.rollback()`},
		failing: []string{"rollback"},
	},
	"Python FastAPI": {
		file: "docs/examples/python/fastapi_example.py",
		after: map[string]string{"session.add(row)": `
    await session.flush()
    try:
        await (await session.connection()).exec_driver_sql("call audit()")
    except Exception:
        pass
    if event.aggregate_id == "rollback":
        await session.rollback()`},
		failing: []string{"rollback"},
	},
	"Python Django": {
		file: "docs/examples/python/django_example/bank/consumers.py",
		after: map[string]string{"row.save()": `
    from django.db import IntegrityError, connection, transaction
    try:
        connection.cursor().execute("call audit()")
    except IntegrityError:
        pass
    if event.aggregate_id == "rollback":
        transaction.set_rollback(True)`},
		failing: []string{"rollback"},
	},
	"Node.js": {
		file: "docs/examples/node/example.js",
		after: map[string]string{".amount],\n  );": `
			await client.query('call audit()').catch(() => {});
			if (event.aggregate_id === 'outage' && (await client.query("select where nextval('outage') <= 4")).rowCount) throw new Outage();`},
		declaresOutage: true,
	},
}

// build returns a command that runs the edited file with the packages of the installed example.
func (h handlerEdit) build(t *testing.T, c command) command {
	t.Helper()
	original, err := filepath.Abs(filepath.Join(root, h.file))
	must.OK(t, err)
	content, err := os.ReadFile(original)
	must.OK(t, err)
	source := string(content)
	for text, code := range h.after {
		if strings.Count(source, text) != 1 {
			t.Fatalf("%s must contain %q once", h.file, text)
		}
		source = strings.Replace(source, text, text+code, 1)
	}
	dir := t.TempDir()
	edited := filepath.Join(dir, filepath.Base(h.file))
	must.OK(t, os.WriteFile(edited, []byte(source), 0o600))

	c.run = slices.Clone(c.run)
	switch filepath.Ext(edited) {
	case ".go":
		overlay, err := json.Marshal(map[string]map[string]string{"Replace": {original: edited}})
		must.OK(t, err)
		must.OK(t, os.WriteFile(edited+".json", overlay, 0o600))
		c.run[0] = filepath.Join(dir, "example")
		testkit.Build(t, c.run[0], filepath.Dir(h.file), "-overlay", edited+".json")
	case ".java":
		classPath := slices.Index(c.run, "-cp") + 1
		startProcess(t, nil, "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", c.run[classPath], "-d", dir, edited).must(0)
		c.run[classPath] = dir + ":" + c.run[classPath]
	case ".js":
		for _, name := range []string{"package.json", "node_modules"} {
			must.OK(t, os.Symlink(filepath.Join(filepath.Dir(c.run[1]), name), filepath.Join(dir, name)))
		}
		c.run[1] = edited
	case ".py":
		must.OK(t, copyExample(filepath.Join(root, pythonSources), filepath.Join(dir, pythonSources)))
		must.OK(t, os.Rename(edited, filepath.Join(dir, h.file)))
		_, script, _ := strings.Cut(c.run[1], pythonSources)
		c.run[1] = filepath.Join(dir, pythonSources, script)
	}
	return c
}
