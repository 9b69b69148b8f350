package connectorconfig

import (
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// DefaultOrigin is the origin of an Overlay whose key is not set.
const DefaultOrigin = "Debezium's default"

// Overlay is a value for one of walpost's own options.
type Overlay struct {
	Name   string // of the option, such as kafka.brokers
	Text   string // the value, in the form that a flag takes
	Origin string // where it stands
	Key    string // as it is written there
	Secret bool
}

// Overlay gives what the connector's configuration means for walpost's own
// options: connection, slot, publication, tables and brokers. Whatever is not in
// it is left to walpost's own configuration.
func (s *Spec) Overlay() []Overlay { return slices.Clone(s.overlay) }

// dsn gives the connection string; the password is left out on demand.
func (d *Database) dsn(password bool) string {
	u := url.URL{Scheme: "postgres", Host: d.Hostname, Path: "/" + d.Name}
	if d.Port != 0 || strings.Contains(d.Hostname, ":") {
		u.Host = net.JoinHostPort(strings.Trim(d.Hostname, "[]"), strconv.Itoa(max(d.Port, 1)))
	}
	if d.User != "" {
		u.User = url.User(d.User)
		if password && d.Password != "" {
			u.User = url.UserPassword(d.User, d.Password)
		}
	}
	q := url.Values{}
	add := func(name, value string) {
		if value != "" {
			q.Set(name, value)
		}
	}
	maps.Copy(q, d.Security)
	if d.VerifyFull {
		add("sslmode", "verify-full")
	}
	if q.Get("sslmode") != "disable" { // else the Java driver does not read these files, and they may not be there
		add("sslrootcert", d.SSLRootCert)
		add("sslcert", d.SSLCert)
		add("sslkey", d.SSLKey)
	}
	if password {
		add("sslpassword", d.SSLPassword)
	}
	u.RawQuery = strings.ReplaceAll(q.Encode(), "+", "%20") // libpq does not read + as a space
	return u.String()
}

// finish fills in what follows from several keys at once.
func (r *reading) finish() {
	spec := r.spec
	spec.Server, spec.Partial = r.server, r.partial
	spec.Router.Server = r.server
	spec.Router.Early, spec.Modes.ShortTime = !r.version.atLeast(2, 0), r.version.before(2, 1, 3)
	spec.Modes.WholeLiterals, spec.Modes.StringArrays = r.version.atLeast(3, 7), r.version.atLeast(3, 8)
	spec.Modes.ExactTimeArrays = !r.version.before(3, 7, 1)
	spec.Router.OldDeletes = !r.version.atLeast(3, 2)
	if len(spec.Router.Before) > 0 || spec.Router.Predicate != nil {
		r.front()
	}
	spec.Router.Modes = spec.Modes
	spec.Router.Version, spec.Router.Release = r.version.release(), r.version.numbers()
	if spec.Router.Early && spec.Router.NameAdjustment == "" {
		spec.Router.NameAdjustment = "avro"
	}
	if spec.Router.Skipped = spec.SkippedOperations; spec.Router.Skipped == "none" {
		spec.Router.Skipped = ""
	}
	if spec.Router.FieldAdjustment == "" && !r.server && r.avroFields() {
		spec.Router.FieldAdjustment = "avro"
		if column := r.renamed(); column != "" {
			r.enter(&setting{written: fieldNames, origin: "default"}, nil,
				refused("with Avro it renames column "+column+" before the router looks for it, so Debezium's task fails", "rename the column, or leave it out"))
		}
	}
	if r.is("provide.transaction.metadata", "false", "true") {
		spec.Router.TransactionTopic = r.transactionTopic()
	}
	spec.Router.MessageTopics = r.value("message.prefix.exclude.list", "") != ".*" && (r.value("message.prefix.include.list", "") != "" || r.writesStructs())
	if r.is("lsn.flush.mode", "connector", "connector_and_driver") && spec.HeartbeatInterval == 0 && spec.Router.TransactionTopic == "" {
		spec.HeartbeatInterval = idleHeartbeat
	}
	if spec.HeartbeatInterval > 0 {
		spec.Router.HeartbeatTopic = r.heartbeatTopic()
	}
	if r.tolerates() && !r.writesStructs() {
		spec.Router.TransactionTopic, spec.Router.HeartbeatTopic, spec.Tolerant = "", "", true // see takesStructs
	}
	r.setSecurity()
	if host := r.connector.byKey["database.hostname"]; host != nil && spec.Database.Hostname != "" {
		r.over("postgres.dsn", spec.Database.dsn(true), host).Secret = true
	}
	if r.partial || len(spec.Kafka.Brokers) > 0 {
		return
	}
	s := &setting{written: "bootstrap.servers", origin: "default"}
	switch {
	case r.otherSink():
	case r.server:
		s.written = serverProducer + "bootstrap.servers"
		if r.set(producerOverride + "bootstrap.servers") {
			return
		}
		r.enter(s, nil, refused("not set, and the producer has no default", "set it to a comma-separated list of host:port"))
	case r.worker.byKey["bootstrap.servers"] == nil && r.producer("bootstrap.servers") == nil:
		r.enter(s, nil, advised("the brokers are set in the worker's file", "", "pass that file with --worker, or set --brokers"))
	}
}

// writesStructs says whether the converters can write what is no event, such as logical messages.
// Every role that may connect to the database can send such messages. If the configuration
// does not ask for them, and they could not be written, the stream must not bring them.
func (r *reading) writesStructs() bool {
	return takes(r.spec.Key) == "" && takes(r.spec.Value) == ""
}
