package connectorconfig

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

// passwordKeys hold what a DSN is written without.
var passwordKeys = []string{"database.password", "database.sslpassword"}

// schemaLists say nothing more where the tables are named.
var schemaLists = []string{"schema.include.list", "schema.exclude.list"}

// sorts says that not every captured table is an outbox: postgres.tables cannot stand for the
// connector's lists then.
func (s *Spec) sorts() bool {
	r := &s.Router
	return r.Predicate != nil || len(r.Before) > 0 || r.TransactionTopic != "" || s.HeartbeatQuery != "" || len(s.SignalTables) > 0
}

// ownTables gives the Spec without postgres.tables where the connector's lists have to stay,
// and says whether postgres.tables is there.
func (s *Spec) ownTables() (*Spec, bool) {
	named := func(o Overlay) bool { return o.Name == "postgres.tables" }
	if !s.sorts() {
		return s, slices.ContainsFunc(s.overlay, named)
	}
	other := *s
	other.overlay = slices.DeleteFunc(slices.Clone(s.overlay), named)
	return &other, false
}

// Convert writes the walpost.yaml that does what the connector's configuration
// does: walpost's own options for connection, slot, publication, tables and
// Kafka, and the keys that decide about records as debezium.properties. No
// secret is written; a comment says where it was.
func Convert(w io.Writer, spec *Spec, from string) error {
	if errs := spec.unreadable(); len(errs) > 0 {
		return errs
	}
	spec, named := spec.ownTables()
	var b bytes.Buffer
	fmt.Fprintf(&b, "# Converted from %s. It produces the same records.\n", oneLine(from))
	spec.writeOptions(&b)
	if !slices.ContainsFunc(spec.overlay, func(o Overlay) bool { return o.Name == "kafka.brokers" }) {
		b.WriteString("# The brokers are in the worker's configuration: pass it with --worker, or set them here.\n# kafka: {brokers: [host:9092]}\n")
	}
	spec.writeProperties(&b, named)
	_, err := w.Write(b.Bytes())
	return err
}

// unreadable are values that would have to be written and are not known here.
func (s *Spec) unreadable() Errors {
	var errs Errors
	for _, k := range s.unread {
		if !k.secret {
			errs = append(errs, &Error{
				Text: fmt.Sprintf("%s: %s: cannot resolve the reference, and the converted file needs its value", k.origin, k.key),
				Fix:  problem.Plain("run this command where the variable or file is available, or set the variable manually"),
			})
		}
	}
	return errs
}

// writeOptions writes walpost's own options in the order of their table.
func (s *Spec) writeOptions(b *bytes.Buffer) {
	last := []string{}
	for _, o := range config.Options() {
		i := slices.IndexFunc(s.overlay, func(v Overlay) bool { return v.Name == o.Name })
		comment := s.secretComment(o.Name)
		if i < 0 && comment == "" {
			continue
		}
		path := strings.Split(o.Name, ".")
		depth := 0
		for depth < len(path)-1 && depth < len(last) && last[depth] == path[depth] {
			depth++
		}
		for ; depth < len(path)-1; depth++ {
			fmt.Fprintf(b, "%s%s:\n", indent(depth), path[depth])
		}
		last = path[:len(path)-1]
		if comment != "" {
			fmt.Fprintf(b, "%s# %s\n", indent(depth), oneLine(comment))
		}
		if i < 0 {
			continue
		}
		v := &s.overlay[i]
		text := v.Text
		if o.Name == "postgres.dsn" {
			text = s.Database.dsn(false)
		} else if v.Secret || o.Secret {
			continue
		}
		writeValue(b, depth, path[len(path)-1], o.Kind(), text)
	}
}

// secretComment says where a secret was, and where it goes.
func (s *Spec) secretComment(option string) string {
	switch option {
	case "postgres.dsn":
		for _, k := range s.unread {
			if slices.Contains(passwordKeys, canonical(k.key)) {
				return "The password is " + referenceText(k.raw) + ": set PGPASSWORD, or put the whole DSN in a file and set dsn_file."
			}
		}
		if s.Database.Password == "" && s.Database.SSLPassword == "" {
			return ""
		}
		return "The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file."
	case "kafka.tls.key_file":
		const hint = ": put it in a file and set key_file."
		for _, k := range s.unread {
			if strings.HasSuffix(k.key, "ssl.keystore.key") {
				return "The client's key is " + referenceText(k.raw) + hint
			}
		}
		for i := range s.overlay {
			if o := &s.overlay[i]; o.Name == option && o.Secret {
				return "The client's key from " + o.Origin + " is omitted" + hint
			}
		}
	case "kafka.sasl.oauth.client_secret", "kafka.sasl.oauth.ca_password", "kafka.sasl.aws.secret_access_key", "kafka.sasl.aws.session_token":
		hint := ": put it in a file and set " + short(option) + "_file."
		for _, k := range s.unread {
			switch {
			case short(option) != "client_secret" || !s.usesTokens():
			case strings.HasSuffix(k.key, clientSecretKey):
				return "The client secret is " + referenceText(k.raw) + hint
			case strings.HasSuffix(k.key, "sasl.jaas.config"):
				return "The login options are in " + referenceText(k.raw) + ": set them here, and set client_secret_file to a file that contains the secret."
			}
		}
		if i := slices.IndexFunc(s.overlay, func(o Overlay) bool { return o.Name == option }); i >= 0 {
			return "The secret from " + s.overlay[i].Origin + " is omitted" + hint
		}
	case "kafka.sasl.password":
		if s.usesTokens() {
			return ""
		}
		const hint = " is omitted: put it in a file and set password_file, or set WALPOST_KAFKA_SASL_PASSWORD."
		for _, k := range s.unread {
			if strings.HasSuffix(k.key, "sasl.jaas.config") {
				return "The user name and password are in " + referenceText(k.raw) + ": set username, put the password in a file and set password_file."
			}
		}
		for i := range s.overlay {
			if s.overlay[i].Name == option {
				return "The password from " + s.overlay[i].Origin + hint
			}
		}
	}
	return ""
}

func (s *Spec) usesTokens() bool {
	return slices.ContainsFunc(s.overlay, func(o Overlay) bool { return o.Name == "kafka.sasl.mechanism" && o.Text == config.SASLOAuthBearer })
}

// writeProperties writes the keys that have no option of walpost's own. Where the tables are
// not named, some list says which are captured.
func (s *Spec) writeProperties(b *bytes.Buffer, named bool) {
	if column := s.Router.TraceColumn; column != "" {
		fmt.Fprintf(b, "records:\n  trace_column: %s\n", config.YAMLText(column))
	}
	fmt.Fprintf(b, "debezium:\n  version: %s\n", quoted(s.Version))
	if s.ApicurioVersion != 0 {
		fmt.Fprintf(b, "  apicurio_version: %d\n", s.ApicurioVersion)
	}
	if s.noContextHeaders {
		b.WriteString("  context_headers: false\n")
	}
	if s.ReproduceDebugText {
		b.WriteString("  reproduce_debug_text: true\n")
	}
	b.WriteString("  properties:\n")
	if !named && !s.Selects() {
		key := "schema.include.list"
		if s.Server {
			key = serverName(key)
		}
		fmt.Fprintf(b, "    %s: \".*\"\n", key)
	}
	for _, k := range s.kept {
		if named && slices.Contains(schemaLists, canonical(k.key)) || slices.ContainsFunc(s.overlay, func(o Overlay) bool { return o.Key == k.key }) {
			continue
		}
		if k.holdsSecret() {
			fmt.Fprintf(b, "    # %s is omitted because it is a secret: see %s\n", oneLine(k.key), oneLine(k.origin))
			continue
		}
		fmt.Fprintf(b, "    %s: %s\n", scalar(k.key), scalar(k.raw))
	}
}

// plainReference is one without a default, which may have a secret in it.
const plainReference = `\$\{(env:[^{}:]*|[A-Za-z0-9_.]*|(file|dir|directory):[^{}:]+:[^{}:]+)\}`

var (
	// wholeReference is a value that is a reference and nothing else.
	wholeReference = regexp.MustCompile(`^` + plainReference + `$`)
	references     = regexp.MustCompile(plainReference)
	passwordInURL  = regexp.MustCompile(`://[^/@\s:]*:[^/@\s]+@`)
	// passwordInside is a parameter with a value, as in a DSN or JSON. A zero byte stands for a reference.
	passwordInside = regexp.MustCompile(`(?i)(password|passwd|pwd)(\s*=|["']\s*:)[\s"']*[^\s"'\x00]`)
)

// holdsSecret says that a secret stands in the text itself, which references only name.
func (k *keptKey) holdsSecret() bool {
	if isSecretName(k.key) {
		return !wholeReference.MatchString(k.raw)
	}
	rest := references.ReplaceAllString(k.raw, "")
	return k.secret && (strings.Contains(rest, "${") || strings.Contains(rest, "{{")) || passwordInURL.MatchString(rest) ||
		passwordInside.MatchString(references.ReplaceAllString(k.raw, "\x00"))
}

func referenceText(raw string) string {
	if wholeReference.MatchString(raw) {
		return raw
	}
	return "a reference"
}

func indent(depth int) string { return strings.Repeat("  ", depth) }

// writeValue writes an option as the configuration file wants it.
func writeValue(b *bytes.Buffer, depth int, name string, kind config.Kind, text string) {
	switch kind {
	case config.Bool, config.Int:
		fmt.Fprintf(b, "%s%s: %s\n", indent(depth), name, text)
	case config.List, config.Tables:
		items := splitList(text)
		for i := range items {
			items[i] = scalar(items[i])
		}
		fmt.Fprintf(b, "%s%s: [%s]\n", indent(depth), name, strings.Join(items, ", "))
	case config.Pairs:
		fmt.Fprintf(b, "%s%s:\n", indent(depth), name)
		for _, item := range pairsOf(text) {
			key, value, _ := strings.Cut(item, "=")
			fmt.Fprintf(b, "%s%s: %s\n", indent(depth+1), scalar(key), scalar(value))
		}
	default:
		fmt.Fprintf(b, "%s%s: %s\n", indent(depth), name, scalar(text))
	}
}

// pairsOf cuts a=1,b=2; what has no = belongs to the value before it.
func pairsOf(text string) []string {
	var items []string
	for part := range strings.SplitSeq(text, ",") {
		if len(items) > 0 && !strings.Contains(part, "=") {
			items[len(items)-1] += "," + part
			continue
		}
		items = append(items, part)
	}
	return items
}

// plainScalar is text that YAML takes for text without quotes, if it is none of
// yamlWords.
var plainScalar = regexp.MustCompile(`^[a-z_][A-Za-z0-9_]*([./:-][A-Za-z0-9_]+)*$`)

var yamlWords = []string{"true", "false", "null", "yes", "no", "on", "off", "y", "n"}

func scalar(text string) string {
	if plainScalar.MatchString(text) && !slices.Contains(yamlWords, strings.ToLower(text)) {
		return text
	}
	return quoted(text)
}

func oneLine(s string) string {
	return strings.Map(func(c rune) rune {
		if c < ' ' || c == 0x7f || c == '\u0085' || c == '\u2028' || c == '\u2029' {
			return ' '
		}
		return c
	}, s)
}
