// Package test holds what concerns the repository as a whole: who may import
// whom, and the suites in its subfolders.
package test

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/walpost/walpost/"

// folderOrder lists the top-level packages and the folders of internal/, lowest first. A package may import
// only from its own folder and from earlier ones. Tests and the test kit are exempt.
var folderOrder = []string{
	"outbox", "decoder", "internal/base", "internal/pg", "internal/kafka", "slot", "sink", "checkpoint",
	"internal/config", "internal/record", "internal/debezium", "internal/relay", rules, "internal/observe",
	"internal/source", "internal/diagnose", "internal/wire", "internal/command", "internal/daemon",
}

// rules stands in folderOrder for the package internal/diagnose itself, which a relay applies to its own state.
const rules = "internal/diagnose, without its subpackages"

// mayImport says which of our packages a package may import. A package that is
// not listed fails the test: what it may import has to be decided. No entry may go against folderOrder.
var mayImport = map[string][]string{
	"checkpoint":         {"internal/kafka/codec", "internal/pg", "internal/pg/stored"},
	"decoder":            {},
	"outbox":             {},
	"outbox/outboxkafka": {"outbox"},
	"outbox/outboxotel":  {"outbox"},
	"outbox/outboxprom":  {"outbox"},
	"outbox/outboxtest":  {"outbox"},
	"sink": {
		"internal/kafka/client", "internal/kafka/codec", "internal/kafka/dedup", "internal/kafka/isolation", "internal/pg/stored",
	},
	"sink/sinktest": {"sink"},

	"slot":           {"internal/pg", "internal/pg/stored", "internal/pg/streaming", "slot/catalog"},
	"slot/catalog":   {"internal/pg", "internal/pg/stored"},
	"slot/tablescan": {"internal/pg", "internal/pg/stored", "slot", "slot/catalog"},

	"internal/base/cli":          {"internal/base/logging", "internal/base/problem"},
	"internal/base/ctxlock":      {},
	"internal/base/failpoint":    {"internal/base/problem"},
	"internal/base/keystore":     {"internal/base/shell"},
	"internal/base/logging":      {"internal/base/problem"},
	"internal/base/overwrite":    {},
	"internal/base/problem":      {"internal/base/walpost"},
	"internal/base/process":      {"internal/base/socket"},
	"internal/base/retry":        {},
	"internal/base/shell":        {},
	"internal/base/silence":      {},
	"internal/base/singleflight": {},
	"internal/base/smallfile":    {},
	"internal/base/socket":       {},
	"internal/base/walpost":      {"internal/base/shell"},
	"internal/base/words":        {},

	"internal/command": {
		"checkpoint", "internal/config", "internal/config/connection", "internal/debezium", "internal/debezium/connectorconfig",
		"internal/debezium/start", "internal/debezium/takeover", "internal/diagnose", "internal/diagnose/status", "internal/kafka/client",
		"internal/kafka/dedup", "internal/observe/admin", "internal/pg", "internal/pg/stored", "internal/record/rows", "internal/record/tables",
		"internal/record/zone", "internal/relay", "internal/relay/continuity", "internal/relay/gaphint", "internal/relay/guard",
		"internal/relay/health", "internal/source", "internal/source/readers", "internal/source/setup", "internal/wire", "sink", "slot",
		"slot/catalog", "slot/tablescan",
	},
	"internal/command/checkcmd": {"internal/command", "internal/config", "internal/diagnose/check", "internal/relay/health"},
	"internal/command/cleanupcmd": {
		"checkpoint", "internal/command", "internal/config", "internal/diagnose", "internal/diagnose/status", "internal/pg",
		"internal/record/route", "internal/relay/retention", "internal/source/cleanup",
	},
	"internal/command/drill": {
		"checkpoint", "internal/command/drill/judge", "internal/pg", "internal/source/setup", "outbox", "outbox/outboxkafka", "slot/catalog",
	},
	"internal/command/drill/judge": {},
	"internal/command/comparecmd": {
		"decoder", "internal/command", "internal/command/initcmd", "internal/config", "internal/config/template", "internal/debezium",
		"internal/debezium/router", "internal/kafka/client", "internal/kafka/codec", "internal/kafka/dedup", "internal/pg",
		"internal/record/event", "internal/record/mapping", "internal/record/route", "internal/record/rowchange", "internal/record/rows",
		"internal/record/tablecheck", "internal/source/setup", "sink", "slot", "slot/catalog",
	},
	"internal/command/configcmd": {"internal/command", "internal/command/initcmd", "internal/config"},
	"internal/command/debeziumcmd": {
		"internal/command", "internal/command/comparecmd", "internal/command/takeovercmd", "internal/config", "internal/debezium/connectorconfig",
		"internal/debezium/start",
	},
	"internal/command/drillcmd": {
		"internal/command", "internal/command/drill", "internal/command/replaycmd", "internal/config", "internal/config/connection", "internal/pg",
		"internal/record/tables", "internal/wire",
	},
	"internal/command/initcmd": {
		"checkpoint", "internal/command", "internal/config", "internal/config/connection", "internal/debezium/start", "internal/diagnose",
		"internal/pg", "internal/record/event", "internal/record/rows", "internal/record/tablecheck", "internal/record/tables", "internal/source",
		"internal/source/readers", "internal/source/setup", "slot", "slot/catalog",
	},
	"internal/command/locatecmd": {
		"checkpoint", "internal/command", "internal/command/quarantinecmd", "internal/config", "internal/config/connection", "internal/debezium",
		"internal/kafka/codec", "internal/kafka/dedup", "internal/pg", "internal/record/route", "internal/record/rowchange",
		"internal/record/rows", "internal/record/tables", "internal/source", "outbox", "sink", "slot/catalog", "slot/tablescan",
	},
	"internal/command/maintenancecmd": {"checkpoint", "internal/command", "internal/config", "internal/diagnose/status"},
	"internal/command/peekcmd": {
		"checkpoint", "internal/command", "internal/config", "internal/diagnose", "internal/diagnose/status", "internal/record/event",
		"internal/record/rows", "sink", "slot",
	},
	"internal/command/probecmd": {"internal/command", "internal/config"},
	"internal/command/quarantinecmd": {
		"checkpoint", "internal/command", "internal/config", "internal/diagnose", "internal/kafka/codec", "internal/kafka/dedup", "internal/pg",
		"internal/record/event", "internal/record/route", "internal/record/rows", "internal/relay/gaphint", "internal/source/setup", "outbox",
		"sink",
	},
	"internal/command/recovercmd": {
		"checkpoint", "internal/command", "internal/command/verifycmd", "internal/config", "internal/config/connection", "internal/diagnose",
		"internal/diagnose/status", "internal/kafka/client", "internal/kafka/codec", "internal/kafka/dedup", "internal/observe/verify",
		"internal/pg", "internal/pg/stored", "internal/record/event", "internal/record/route", "internal/record/rows", "internal/record/tables",
		"internal/relay", "internal/relay/backfill", "internal/relay/continuity", "internal/relay/gaphint", "internal/relay/guard",
		"internal/relay/health", "internal/relay/quarantine", "internal/relay/snapshot", "internal/source/setup", "internal/source/topology",
		"sink", "slot", "slot/catalog", "slot/tablescan",
	},
	"internal/command/replaycmd": {
		"checkpoint", "decoder", "internal/command", "internal/config", "internal/diagnose", "internal/kafka/client", "internal/kafka/codec",
		"internal/kafka/dedup", "internal/pg", "internal/record/event", "internal/record/route", "internal/record/rows", "internal/record/tables",
		"internal/relay/gaphint", "internal/relay/quarantine", "internal/relay/retention", "internal/source/topology", "outbox", "sink", "slot",
		"slot/catalog", "slot/tablescan",
	},
	"internal/command/requirecmd": {
		"internal/command", "internal/config", "internal/pg", "internal/record/rows", "outbox", "slot/catalog",
	},
	"internal/command/slotcmd": {
		"checkpoint", "internal/command", "internal/config", "internal/diagnose", "internal/diagnose/status", "internal/pg", "internal/pg/stored",
		"internal/relay/continuity", "internal/relay/gaphint", "internal/relay/guard", "internal/source", "internal/source/readers", "slot",
		"slot/catalog",
	},
	"internal/command/statuscmd": {
		"checkpoint", "internal/command", "internal/config", "internal/diagnose", "internal/pg", "internal/relay/gaphint", "internal/relay/health",
		"internal/source/startup", "slot", "slot/catalog",
	},
	"internal/command/takeovercmd": {
		"checkpoint", "internal/command", "internal/command/comparecmd", "internal/config", "internal/config/connection", "internal/debezium",
		"internal/debezium/takeover", "internal/diagnose", "internal/pg", "internal/record/tablecheck", "internal/record/tables",
		"internal/source/setup", "slot", "slot/catalog",
	},
	"internal/command/verifycmd": {
		"checkpoint", "internal/command", "internal/config", "internal/diagnose", "internal/observe/verify", "internal/pg",
		"internal/record/mapping", "internal/relay/gaphint", "internal/source", "internal/wire", "sink", "slot/catalog",
	},

	"internal/config":            {"internal/config/template", "internal/pg", "internal/pg/stored"},
	"internal/config/cloudlogin": {"internal/config"},
	"internal/config/connection": {"internal/config", "internal/config/cloudlogin", "internal/kafka/client", "internal/pg", "sink"},
	"internal/config/template":   {},

	"internal/daemon": {
		"checkpoint", "internal/command", "internal/command/recovercmd", "internal/command/slotcmd", "internal/config",
		"internal/config/connection", "internal/debezium", "internal/diagnose/page", "internal/diagnose/status", "internal/observe/admin",
		"internal/diagnose", "internal/observe/tracing", "internal/pg", "internal/record/tables", "internal/relay",
		"internal/relay/health", "internal/relay/job", "internal/source/watch", "internal/wire", "slot", "slot/catalog",
	},

	"internal/debezium": {
		"decoder", "internal/debezium/column", "internal/debezium/columninfo", "internal/debezium/connectorconfig",
		"internal/debezium/kafkaconnect", "internal/debezium/registry", "internal/debezium/router", "internal/debezium/start",
		"internal/debezium/transform", "internal/kafka/dedup", "internal/pg", "internal/record/route", "internal/record/tables", "sink",
		"slot/catalog",
	},
	"internal/debezium/columninfo": {"internal/debezium/column", "internal/pg"},
	"internal/debezium/column":     {"internal/debezium/kafkaconnect"},
	"internal/debezium/connectorconfig": {
		"internal/config", "internal/debezium/column", "internal/debezium/javaregex", "internal/debezium/kafkaconnect", "internal/debezium/registry",
		"internal/debezium/router", "internal/debezium/transform", "sink",
	},
	"internal/debezium/expand":       {"internal/debezium/kafkaconnect"},
	"internal/debezium/javaregex":    {},
	"internal/debezium/kafkaconnect": {"internal/kafka/codec"},
	"internal/debezium/offsets":      {},
	"internal/debezium/registry":     {"internal/debezium/kafkaconnect", "internal/kafka/codec"},
	"internal/debezium/router": {
		"decoder", "internal/debezium/column", "internal/debezium/expand", "internal/debezium/javaregex", "internal/debezium/kafkaconnect",
		"internal/debezium/transform", "internal/kafka/codec", "internal/record/event", "internal/record/route", "sink",
	},
	"internal/debezium/start": {
		"internal/debezium/connectorconfig", "internal/debezium/javaregex", "internal/debezium/router", "internal/debezium/transform",
		"internal/pg", "internal/record/tables", "slot", "slot/catalog",
	},
	"internal/debezium/takeover": {
		"checkpoint", "internal/debezium/connectorconfig", "internal/debezium/offsets", "internal/debezium/start", "internal/pg", "slot",
		"slot/catalog",
	},
	"internal/debezium/transform": {"internal/debezium/javaregex", "internal/debezium/kafkaconnect"},

	"internal/diagnose": {
		"checkpoint", "internal/kafka/client", "internal/kafka/placement", "internal/pg", "internal/pg/stored", "internal/relay/gaphint",
		"internal/relay/guard", "internal/relay/health", "internal/relay/retention", "sink", "slot", "slot/catalog",
	},
	"internal/diagnose/check": {
		"checkpoint", "decoder", "internal/config", "internal/config/connection", "internal/debezium", "internal/debezium/connectorconfig",
		"internal/debezium/kafkaconnect", "internal/debezium/registry", "internal/debezium/start", "internal/debezium/transform",
		"internal/diagnose", "internal/kafka/client", "internal/kafka/codec", "internal/kafka/kafkafacts", "internal/kafka/placement",
		"internal/pg", "internal/record/route", "internal/record/rowchange", "internal/record/tablecheck", "internal/record/tables",
		"internal/relay", "internal/relay/health", "internal/relay/poll", "internal/source", "internal/source/routing", "internal/source/setup",
		"internal/source/topology", "sink", "slot", "slot/catalog",
	},
	"internal/diagnose/page": {
		"checkpoint", "internal/diagnose", "internal/diagnose/status", "internal/pg", "internal/relay/guard", "internal/relay/health",
	},
	"internal/diagnose/status": {
		"checkpoint", "internal/config", "internal/config/connection", "internal/kafka/client", "internal/observe/admin",
		"internal/diagnose", "internal/pg", "internal/pg/stored", "internal/record/tables", "internal/relay", "internal/relay/guard",
		"internal/relay/health", "internal/relay/job", "internal/source", "internal/source/readers", "internal/source/setup",
		"internal/source/topology", "slot", "slot/catalog", "slot/tablescan",
	},

	"internal/kafka/client":        {"internal/kafka/codec", "internal/kafka/kafkafacts", "internal/kafka/responsecheck"},
	"internal/kafka/codec":         {},
	"internal/kafka/dedup":         {"internal/kafka/client", "internal/kafka/codec"},
	"internal/kafka/isolation":     {},
	"internal/kafka/kafkafacts":    {},
	"internal/kafka/placement":     {"internal/kafka/client", "internal/kafka/codec"},
	"internal/kafka/responsecheck": {},

	"internal/observe/admin":   {"internal/diagnose", "internal/observe/metrics", "internal/relay/health"},
	"internal/observe/metrics": {"internal/kafka/client", "internal/diagnose", "internal/relay/health", "sink", "slot"},
	"internal/observe/tracing": {"internal/config", "sink"},
	"internal/observe/verify": {
		"checkpoint", "internal/kafka/codec", "internal/kafka/dedup", "internal/pg", "internal/record/event", "internal/record/route",
		"internal/record/rows", "internal/record/tables", "internal/relay/quarantine", "internal/relay/retention", "outbox", "sink", "slot",
		"slot/catalog", "slot/tablescan",
	},

	"internal/pg":           {},
	"internal/pg/stored":    {},
	"internal/pg/streaming": {},

	"internal/record/event": {"decoder", "internal/config/template", "internal/kafka/codec"},
	"internal/record/mapping": {
		"internal/config", "internal/pg", "internal/record/event", "internal/record/zone", "slot/catalog", "slot/tablescan",
	},
	"internal/record/zone": {"slot/catalog"},
	"internal/record/route": {
		"decoder", "internal/config/template", "internal/kafka/codec", "internal/kafka/dedup", "internal/record/event", "sink",
	},
	"internal/record/rowchange": {
		"decoder", "internal/kafka/codec", "internal/record/event", "internal/record/route", "internal/record/zone", "sink", "slot/catalog",
		"slot/tablescan",
	},
	"internal/record/rows": {
		"checkpoint", "decoder", "internal/config", "internal/kafka/codec", "internal/pg", "internal/pg/stored", "internal/record/event",
		"internal/record/mapping", "internal/record/route", "internal/record/rowchange", "sink", "slot", "slot/catalog", "slot/tablescan",
	},
	"internal/record/tables": {
		"checkpoint", "decoder", "internal/config", "internal/kafka/dedup", "internal/pg", "internal/pg/stored", "internal/record/event",
		"internal/record/route", "internal/record/rowchange", "internal/record/rows", "sink", "slot/catalog", "slot/tablescan",
	},
	"internal/record/tablecheck": {
		"checkpoint", "decoder", "internal/config", "internal/config/template", "internal/pg", "internal/record/event", "internal/record/mapping",
		"internal/record/route", "internal/record/rows", "internal/record/tables", "sink", "slot", "slot/catalog",
	},

	"internal/relay": {
		"checkpoint", "decoder", "internal/kafka/client", "internal/kafka/dedup", "internal/kafka/placement", "internal/pg", "internal/pg/stored",
		"internal/pg/streaming", "internal/record/event", "internal/record/route", "internal/record/rowchange", "internal/record/tables",
		"internal/relay/audit", "internal/relay/backfill", "internal/relay/continuity", "internal/relay/gaphint", "internal/relay/health",
		"internal/relay/outboxes", "internal/relay/progress", "internal/relay/quarantine", "sink", "slot", "slot/catalog", "slot/tablescan",
	},
	"internal/relay/outboxes": {
		"checkpoint", "internal/pg/stored", "internal/record/tables", "internal/relay/backfill", "internal/relay/continuity", "slot",
		"slot/catalog",
	},
	"internal/relay/progress": {"checkpoint", "internal/pg", "internal/relay/continuity", "internal/relay/health", "sink", "slot"},
	"internal/relay/audit": {
		"checkpoint", "decoder", "internal/kafka/client", "internal/kafka/dedup", "internal/pg", "internal/pg/stored", "internal/record/route",
		"internal/relay/backfill", "internal/relay/continuity", "internal/relay/health", "sink", "slot/catalog", "slot/tablescan",
	},
	"internal/relay/backfill": {
		"checkpoint", "internal/kafka/dedup", "internal/pg", "internal/pg/stored", "internal/record/zone", "internal/relay/continuity",
		"internal/relay/gaphint", "internal/relay/health", "sink", "slot", "slot/catalog", "slot/tablescan",
	},
	"internal/relay/continuity": {"checkpoint", "internal/pg/stored", "internal/relay/gaphint", "slot", "slot/catalog"},
	"internal/relay/guard":      {"checkpoint", "internal/pg", "internal/pg/stored", "internal/relay/continuity", "slot", "slot/catalog"},
	"internal/relay/gaphint":    {"checkpoint", "internal/pg/stored"},
	"internal/relay/health":     {"checkpoint", "internal/kafka/client", "internal/pg", "internal/relay/gaphint", "sink", "slot", "slot/catalog"},
	"internal/relay/job":        {"checkpoint", "internal/pg", "internal/relay/health", "slot/catalog"},
	"internal/relay/poll": {
		"checkpoint", "internal/pg", "internal/relay/continuity", "internal/relay/poll/cursor", "internal/relay/poll/marks",
		"internal/relay/poll/position", "internal/relay/poll/scan", "internal/relay/poll/window", "slot", "slot/catalog", "slot/tablescan",
	},
	"internal/relay/poll/cursor": {"checkpoint", "internal/pg", "internal/relay/poll/position", "slot", "slot/catalog"},
	"internal/relay/poll/marks": {
		"checkpoint", "internal/pg", "internal/relay/poll/cursor", "internal/relay/poll/position", "internal/relay/poll/scan", "slot/catalog",
	},
	"internal/relay/poll/position": {},
	"internal/relay/poll/scan":     {"internal/pg", "internal/relay/poll/cursor", "slot", "slot/catalog", "slot/tablescan"},
	"internal/relay/poll/window": {
		"checkpoint", "internal/pg", "internal/relay/poll/cursor", "internal/relay/poll/position", "internal/relay/poll/scan", "slot/catalog",
	},
	"internal/relay/quarantine": {
		"checkpoint", "decoder", "internal/kafka/client", "internal/kafka/codec", "internal/kafka/dedup", "internal/pg/stored", "internal/record/event",
		"internal/record/route", "internal/record/rowchange", "internal/relay/continuity", "internal/relay/health", "sink", "slot",
	},
	"internal/relay/retention": {
		"checkpoint", "internal/pg", "internal/pg/stored", "internal/record/zone", "slot/catalog", "slot/tablescan",
	},
	"internal/relay/snapshot": {
		"checkpoint", "internal/config", "internal/kafka/dedup", "internal/pg", "internal/pg/stored", "internal/record/event",
		"internal/record/mapping", "internal/record/route", "internal/record/rows", "internal/record/tables", "internal/relay",
		"internal/relay/backfill", "internal/relay/continuity", "internal/relay/retention", "sink", "slot", "slot/catalog", "slot/tablescan",
	},

	"internal/source": {
		"checkpoint", "decoder", "internal/config", "internal/diagnose", "internal/observe/verify", "internal/pg", "internal/record/rows",
		"internal/record/tables", "internal/relay", "internal/relay/continuity", "internal/relay/guard", "internal/relay/health",
		"internal/relay/poll", "internal/source/setup", "slot", "slot/catalog",
	},
	"internal/source/cleanup": {
		"internal/config", "internal/diagnose", "internal/observe/metrics", "internal/pg", "internal/record/mapping", "internal/record/route",
		"internal/record/rowchange", "internal/record/rows", "internal/record/tables", "internal/record/zone", "internal/relay/health",
		"internal/relay/job", "internal/relay/retention", "sink", "slot/catalog",
	},
	"internal/source/readers": {"checkpoint", "internal/pg", "internal/pg/stored", "slot", "slot/catalog"},
	"internal/source/routing": {
		"checkpoint", "decoder", "internal/config", "internal/kafka/client", "internal/diagnose", "internal/pg", "internal/pg/stored",
		"internal/record/route", "internal/record/rowchange", "internal/record/rows", "internal/record/tables", "internal/relay",
		"internal/relay/health", "internal/relay/job", "sink", "slot/catalog",
	},
	"internal/source/setup": {
		"checkpoint", "internal/pg", "internal/pg/stored", "internal/record/tables", "internal/relay/continuity", "internal/relay/poll",
		"outbox", "slot", "slot/catalog",
	},
	"internal/source/shares": {"checkpoint", "internal/config", "internal/diagnose", "internal/pg", "internal/relay", "internal/relay/health"},
	"internal/source/startup": {
		"checkpoint", "internal/config", "internal/debezium/takeover", "internal/kafka/dedup", "internal/pg", "internal/pg/stored",
		"internal/record/route", "internal/record/rows", "internal/record/tablecheck", "internal/record/tables", "internal/relay",
		"internal/relay/snapshot", "internal/source/readers", "internal/source/setup",
		"internal/source/topology", "sink", "slot", "slot/catalog",
	},
	"internal/source/topology": {
		"checkpoint", "internal/config", "internal/kafka/client", "internal/pg", "internal/record/tables", "internal/relay",
		"internal/relay/continuity", "internal/relay/health", "internal/relay/job", "internal/source", "sink", "slot", "slot/catalog",
	},
	"internal/source/watch": {
		"internal/config", "internal/diagnose", "internal/observe/metrics", "internal/pg", "internal/record/tablecheck", "internal/relay/guard",
		"internal/relay/health", "internal/relay/job", "internal/source/topology", "slot", "slot/catalog",
	},

	"internal/wire": {
		"checkpoint", "decoder", "internal/config", "internal/config/connection", "internal/diagnose", "internal/diagnose/status",
		"internal/kafka/codec", "internal/kafka/dedup", "internal/kafka/placement", "internal/observe/metrics", "internal/observe/tracing",
		"internal/observe/verify", "internal/pg", "internal/pg/streaming", "internal/record/route", "internal/record/rowchange",
		"internal/record/rows", "internal/record/tablecheck", "internal/record/tables", "internal/relay", "internal/relay/audit",
		"internal/relay/health", "internal/relay/job", "internal/relay/poll", "internal/relay/quarantine", "internal/relay/retention",
		"internal/relay/snapshot", "internal/source", "internal/source/cleanup", "internal/source/routing", "internal/source/shares",
		"internal/source/startup", "internal/source/topology", "internal/source/watch", "sink", "slot", "slot/catalog",
	},
}

// onlyIn says which packages may use a library (by import path prefix). "/..." includes the packages below.
var onlyIn = []struct {
	library string
	why     string
	allowed []string
}{
	{"github.com/segmentio/kafka-go", "the relay reaches Kafka through the sink and internal/kafka", []string{"sink", "outbox/outboxkafka", "internal/command/drill", "internal/kafka/..."}},
	{"github.com/jackc/pglogrepl", "the replication protocol is the slot's; the others use its LSN type",
		[]string{"internal/diagnose/status", "slot/...", "decoder", "checkpoint", "internal/pg/streaming", "internal/relay/poll", "internal/record/event", "internal/relay", "internal/relay/audit", "internal/relay/health", "internal/relay/quarantine", "internal/relay/continuity", "internal/relay/outboxes", "internal/relay/progress", "internal/relay/backfill", "internal/relay/snapshot", "internal/relay/guard", "internal/diagnose", "internal/source/setup", "internal/debezium/offsets", "internal/debezium/takeover", "internal/wire", "internal/record/rows", "internal/source/topology", "internal/record/rowchange", "internal/source", "internal/source/readers", "internal/command/..."}},
	{"github.com/jackc/pgx/v5", "only these packages run SQL; the relay's loop and the sink do not",
		[]string{
			"internal/config",         // only for the type of connection settings
			"internal/source/startup", // only to lend a connection to package checkpoint
			"internal/diagnose/status", "slot/...", "checkpoint", "internal/pg", "internal/relay/poll/...", "internal/source/setup", "internal/wire", "internal/relay/retention", "internal/observe/verify", "internal/relay/guard", "internal/record/rows", "internal/relay/snapshot", "internal/source/topology", "internal/source/cleanup", "internal/record/tablecheck", "internal/source", "internal/config/connection", "internal/command/...",
			"internal/debezium", "internal/debezium/columninfo", "internal/source/watch", "internal/relay/job", "internal/source/shares", "internal/debezium/start", "internal/debezium/takeover", "internal/source/readers",
			"outbox", "outbox/outboxtest", "outbox/outboxkafka", "outbox/outboxotel", "internal/record/mapping", "internal/diagnose/check", "internal/record/tables", "internal/record/zone",
		}},
	{"github.com/prometheus/", "metrics are named in one place", []string{"internal/observe/metrics", "internal/observe/admin", "outbox/outboxprom"}},
	{"github.com/spf13/", "the command line", []string{"cmd/walpost", "internal/command/...", "internal/config", "internal/base/cli"}},
	{"go.yaml.in/yaml", "walpost's own file is read in one place, a connector's in another", []string{"internal/config", "internal/debezium/connectorconfig"}},
	{"github.com/aws/", "one package links the cloud vendors' libraries", []string{"internal/config/cloudlogin"}},
	{"github.com/Azure/", "one package links the cloud vendors' libraries", []string{"internal/config/cloudlogin"}},
	{"cloud.google.com/", "one package links the cloud vendors' libraries", []string{"internal/config/cloudlogin"}},
	{"net/http", "the admin listener, and requests to Kafka Connect, a schema registry, a token service or a collector", []string{"internal/observe/tracing", "internal/diagnose/page", "internal/diagnose/status", "internal/config/cloudlogin", "internal/observe/admin", "internal/observe/metrics", "internal/debezium/registry", "internal/command", "internal/command/probecmd"}},
}

// pure packages do no I/O themselves. internal/record/route takes only the type of a record from sink.
var pure = []string{
	"decoder", "internal/record/event", "internal/record/route", "internal/debezium/column", "internal/debezium/kafkaconnect",
	"internal/debezium/expand", "internal/debezium/javaregex", "internal/debezium/transform",
	"internal/record/rowchange", "internal/config/template", "internal/kafka/codec", "internal/kafka/isolation", "internal/pg/stored", "internal/pg/streaming",
	"internal/relay/poll/position",
}

// testOnly modules never reach the product's binary.
var testOnly = []string{
	"github.com/twmb/franz-go", "github.com/testcontainers/", "github.com/docker/", "github.com/moby/",
	"go.uber.org/goleak", "github.com/iskorotkov/avro", "github.com/google/go-cmp", "github.com/stretchr/", "github.com/ulikunitz/xz",
	modulePath + "internal/testkit", modulePath + "sink/sinktest", "testing",
}

type pkg struct {
	ImportPath   string
	Imports      []string
	TestImports  []string
	XTestImports []string
}

// list runs go list and returns what it prints.
func list(t *testing.T, args ...string) []pkg {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Imports,TestImports,XTestImports"}, args...)...)
	cmd.Dir = ".."
	out, err := cmd.Output()
	if err != nil {
		var exit *exec.ExitError
		if errors.As(err, &exit) {
			t.Fatalf("go list: %v\n%s", err, exit.Stderr)
		}
		t.Fatal(err)
	}
	var pkgs []pkg
	for d := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p pkg
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return pkgs
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
}

// free packages may import what they like: programs and test code.
func free(name string) bool {
	return strings.HasPrefix(name, "cmd/") || strings.HasPrefix(name, "test") || name == "deploy" || strings.HasPrefix(name, "internal/testkit") || name == "outbox/internal/testkit" ||
		name == "slot/internal/slottest" || name == "internal/command/commandtest" || strings.HasPrefix(name, "internal/command/demo") || strings.HasPrefix(name, "docs/examples")
}

// freeBase reports whether an import needs no entry in the table: any package may use internal/base,
// except the library, the decoder, and the packages of base themselves.
func freeBase(importer, imported string) bool {
	return strings.HasPrefix(imported, "internal/base/") &&
		!strings.HasPrefix(importer, "internal/base/") && !strings.HasPrefix(importer, "outbox") && importer != "decoder"
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		parent, recursive := strings.CutSuffix(pattern, "/...")
		return name == parent || recursive && strings.HasPrefix(name, parent+"/")
	})
}

func TestImports(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, p := range list(t, "./...", modulePath+"outbox/...") { // the packages below outbox are modules of their own
		name := strings.TrimPrefix(p.ImportPath, modulePath)
		seen[name] = true
		allowed, listed := mayImport[name]
		if !listed && !free(name) {
			t.Errorf("%s is not in the import table: decide what it may import", name)
		}
		for _, ours := range allowed {
			if !slices.Contains(p.Imports, modulePath+ours) {
				t.Errorf("%s does not import %s: take it out of the import table", name, ours)
			}
		}
		for _, imported := range p.Imports {
			if ours, ok := strings.CutPrefix(imported, modulePath); ok && listed && !slices.Contains(allowed, ours) && !freeBase(name, ours) {
				t.Errorf("%s imports %s; it may import %v", name, ours, allowed)
			}
			for _, rule := range onlyIn {
				if strings.HasPrefix(imported, rule.library) && !matchesAny(rule.allowed, name) && (!free(name) || name == "cmd/walpost") {
					t.Errorf("%s imports %s: %s", name, imported, rule.why)
				}
			}
			if slices.Contains(pure, name) && slices.Contains([]string{"net", "os", "io/fs", "go.uber.org/zap"}, imported) {
				t.Errorf("%s imports %s; it must stay pure", name, imported)
			}
		}
	}
	for name := range mayImport {
		if !seen[name] {
			t.Errorf("%s is in the import table and does not exist", name)
		}
	}
}

// TestImportsFollowFolderOrder checks the import table, which TestImports keeps equal to the code.
func TestImportsFollowFolderOrder(t *testing.T) {
	t.Parallel()
	rank := func(name string) int {
		if name == "internal/diagnose" {
			return slices.Index(folderOrder, rules)
		}
		return slices.IndexFunc(folderOrder, func(folder string) bool { return matchesAny([]string{folder + "/..."}, name) })
	}
	for name, imports := range mayImport {
		if rank(name) < 0 {
			t.Errorf("the folder of %s is not in folderOrder", name)
			continue
		}
		for _, imported := range imports {
			if rank(imported) < 0 || rank(imported) > rank(name) {
				t.Errorf("%s imports %s, against folderOrder: move one of them", name, imported)
			}
		}
	}
}

// TestOutboxStandsAlone: the tests of the modules for services import no other of our modules. A
// service that runs "go mod tidy" would get that one, too, with everything that it needs.
func TestOutboxStandsAlone(t *testing.T) {
	t.Parallel()
	for _, p := range list(t, modulePath+"outbox/...") {
		for _, imported := range slices.Concat(p.TestImports, p.XTestImports) {
			if strings.HasPrefix(imported, modulePath) && !strings.HasPrefix(imported, modulePath+"outbox") {
				t.Errorf("a test of %s imports %s", p.ImportPath, imported)
			}
		}
	}
}

func TestBinaryHasNoTestModules(t *testing.T) {
	t.Parallel()
	for _, p := range list(t, "-deps", "./cmd/walpost") {
		for _, module := range testOnly {
			if p.ImportPath == module || strings.HasPrefix(p.ImportPath, strings.TrimSuffix(module, "/")+"/") {
				t.Errorf("the binary contains %s", p.ImportPath)
			}
		}
	}
}

// TestBinaryExecutesNoTemplates: a template calls methods by name, so the linker has to keep every exported
// method of every type. That adds over 4 MB to the binary, and as much to the relay's resident memory.
func TestBinaryExecutesNoTemplates(t *testing.T) {
	t.Parallel()
	for _, p := range list(t, "-deps", "./cmd/walpost") {
		if p.ImportPath == "github.com/spf13/cobra" { // only its Set...Template methods reach the package
			continue
		}
		for _, imported := range p.Imports {
			if imported == "text/template" || imported == "html/template" {
				t.Errorf("%s imports %s, which keeps the linker from removing unused methods", p.ImportPath, imported)
			}
		}
	}
}

// sqlCalls are the functions and methods that send a statement to PostgreSQL.
var sqlCalls = []string{
	"Exec", "ExecParams", "ExecPrepared", "ExecBatch", "Query", "QueryRow", "SendBatch", "CopyFrom", "CopyTo", "Prepare", "BeginTx", "BeginFunc",
	"Inquire", "InquireRow", "InTransaction",
}

// TestFlagsAndWireRunNoSQL: a file that imports cobra is for flags and reports, and internal/wire for construction.
func TestFlagsAndWireRunNoSQL(t *testing.T) {
	t.Parallel()
	files := token.NewFileSet()
	importsCobra := func(spec *ast.ImportSpec) bool { return spec.Path.Value == `"github.com/spf13/cobra"` }
	for dir, whole := range map[string]bool{"cmd/walpost": true, "internal/wire": true, "internal/command": false, "internal/command/*": false} {
		names, err := filepath.Glob(filepath.Join("..", dir, "*.go"))
		if err != nil || len(names) == 0 {
			t.Fatalf("no files in %s: %v", dir, err)
		}
		for _, name := range names {
			file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasSuffix(name, "_test.go") || !whole && !slices.ContainsFunc(file.Imports, importsCobra) {
				continue
			}
			for node := range ast.Preorder(file) {
				call, ok := node.(*ast.CallExpr)
				if !ok || len(call.Args) < 2 { // each takes a context and more
					continue
				}
				if f, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(sqlCalls, f.Sel.Name) {
					t.Errorf("%s: %s runs SQL: move it to a file of the command's work, or to the package whose job it is", files.Position(call.Pos()), f.Sel.Name)
				}
			}
		}
	}
}
