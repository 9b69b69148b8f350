package router

import (
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/record/event"
)

// field is a column that the router reads.
type field struct {
	index  int // in the relation
	column *column.Column
	value  kafkaconnect.Value // of the row at hand
	// placeholder is the text that stands for an unchanged TOASTed value; nil:
	// what Debezium has for the type is not known here.
	placeholder []byte
	warned      bool // the log has said that a value was lost
}

// fields finds columns and keeps those that are used.
type fields struct {
	router *Router
	rel    *decoder.Relation
	table  Table
	name   string
	list   []*field
	omits  map[string]string // columns that Debezium leaves out, with their type
	hides  map[string]bool   // columns that the connector's lists leave out
}

const oidBytea = 17

// info is what is known about a column as the WAL has it. The catalog is newer.
func (f *fields) info(at int) (column.Info, error) {
	c := &f.rel.Columns[at]
	var info column.Info
	found := false
	for i := range f.table.Columns {
		if f.table.Columns[i].Name == c.Name {
			info, found = f.table.Columns[i], true
		}
	}
	if !found || info.TypeOID != c.TypeOID {
		if c.TypeOID >= firstUserOID {
			return info, &event.Reject{
				Table: f.name, Column: c.Name,
				Err: problem.New(fmt.Sprintf("the rows use a former type of the column (OID %d) that is not in the catalog", c.TypeOID),
					"restore the column's previous type until these rows are published, or publish them with Debezium"),
			}
		}
		// The default is one of the new type.
		info = column.Info{
			NotNull: found && info.NotNull || f.rel.Identity == 'd' && c.Key, Key: info.Key || !found && f.rel.Identity == 'd' && c.Key,
			Type: builtIn(c.TypeOID),
		}
	}
	info.Name, info.TypeOID, info.TypeMod = c.Name, c.TypeOID, c.TypeMod
	return info, nil
}

// hidden says that the connector's lists leave a column out of the rows.
func (r *Router) hidden(t Table, column string) bool {
	if len(r.columns) == 0 {
		return false
	}
	name := t.Schema + "." + t.Name + "." + column
	return slices.ContainsFunc(r.columns, func(re *javaregex.Regexp) bool { return re.MatchWhole(name) }) != r.opt.OnlyColumns
}

// get gives the number of a column's field; not ok when rows have none.
func (f *fields) get(name string) (int, bool, error) {
	at := f.column(name)
	if at >= 0 && f.router.hidden(f.table, f.rel.Columns[at].Name) {
		f.hides[name] = true
		return 0, false, nil
	}
	return f.find(at)
}

// column finds it by the name that its field has.
func (f *fields) column(name string) int {
	at := -1
	for i := range f.rel.Columns {
		if f.router.opt.FieldName(f.rel.Columns[i].Name) == name {
			at = i
		}
	}
	return at
}

// find is get for keys, which have columns that rows do not.
func (f *fields) find(at int) (int, bool, error) {
	if at < 0 {
		return 0, false, nil
	}
	for i, have := range f.list {
		if have.index == at {
			return i, true, nil
		}
	}
	name := f.router.opt.FieldName(f.rel.Columns[at].Name)
	info, err := f.info(at)
	if err != nil {
		return 0, false, err
	}
	c, err := column.New(info, f.router.opt.Modes)
	if err != nil {
		return 0, false, &event.Reject{Table: f.name, Column: name, Err: problem.New(err.Error(), problem.HintOr(err, "choose another mode for the type, or another column"))}
	}
	if c == nil {
		f.omits[name] = info.Type.Name
		return 0, false, nil
	}
	f.list = append(f.list, &field{index: at, column: c, placeholder: placeholder(c.Schema, &info, &f.router.opt)})
	return len(f.list) - 1, true, nil
}

// need is get for a column that must be there.
func (f *fields) need(name, option string) (int, error) {
	at, ok, err := f.get(name)
	if err == nil && !ok {
		err = f.missing(name, option, "")
	}
	return at, err
}

// missingAdditional is missing for a column of table.fields.additional.placement. Rows that are older than the column
// lack it, and from Debezium 2.5 an option lets them pass.
func (f *fields) missingAdditional(name string) error {
	var ignore string
	switch o := &f.router.opt; {
	case !o.before(3, 6):
		ignore = "table.field.additional.missing=ignore"
	case !o.before(2, 5):
		ignore = "table.fields.additional.error.on.missing=false"
	}
	return f.missing(name, "table.fields.additional.placement", ignore)
}

// missing returns the error for a column that an option names. ignore is the setting that makes it optional, if there is one.
func (f *fields) missing(name, option, ignore string) error {
	if typ, omitted := f.omits[name]; omitted {
		return &event.Reject{
			Table: f.name, Column: name, Err: problem.New("Debezium excludes columns of type "+typ+", so the router does not find it",
				"choose another column in "+option+", or set include.unknown.datatypes"),
		}
	}
	if f.hides[name] {
		return &event.Reject{
			Table: f.name, Column: name, Err: problem.New("the connector's column lists exclude it, so the router does not find it",
				"change column.include.list or column.exclude.list to keep the column that "+option+" names"),
		}
	}
	hint := "correct " + option + ", or remove the table from table.include.list; the table has " + f.columns()
	if ignore != "" {
		hint = "if the rows are older than the column, set the router's " + ignore + " and restart walpost; otherwise " + hint
	}
	return &event.Reject{Table: f.name, Column: name, Err: problem.New("the column does not exist", hint)}
}

func (f *fields) columns() string {
	var names []string
	for i := range f.rel.Columns {
		if i == 12 {
			names = append(names, "…")
			break
		}
		names = append(names, f.rel.Columns[i].Name)
	}
	return strings.Join(names, ", ")
}

// placeholder is what Debezium's UnchangedToastedPlaceholder has for a type, as
// PostgreSQL would print it.
func placeholder(s *kafkaconnect.Schema, info *column.Info, o *Options) []byte {
	text := o.Unavailable
	binary := `\x` + hex.EncodeToString([]byte(text))
	if elem := info.Type.Elem; elem != nil {
		switch elem.Name {
		case "text", "varchar", "bpchar", "json", "jsonb":
			return []byte("{" + strconv.Quote(text) + "}")
		case "bytea":
			return []byte("{" + strconv.Quote(binary) + "}")
		case "int4", "int8":
			return []byte("{" + strings.Trim(strings.ReplaceAll(fmt.Sprint([]byte(text)), " ", ","), "[]") + "}")
		case "uuid":
			id := uuid.UUID(md5.Sum([]byte(text))) // Java's nameUUIDFromBytes
			id[6], id[8] = id[6]&0x0f|0x30, id[8]&0x3f|0x80
			return []byte("{" + id.String() + "}")
		}
		return nil
	}
	switch {
	case info.Type.Name == "hstore":
		return []byte(strconv.Quote(text) + "=>" + strconv.Quote(text))
	case s.Type == kafkaconnect.String && info.TypeOID != oidBytea:
		return []byte(text)
	case s.Type == kafkaconnect.Bytes && info.TypeOID == oidBytea:
		return []byte(binary)
	}
	return nil
}

// firstUserOID is FirstNormalObjectId of access/transam.h: the types below are the
// same everywhere.
const firstUserOID = 16384

// arrays are the built-in types of arrays that a table may well have, with their
// elements (pg_type.dat).
var arrays = map[uint32]uint32{
	1000: 16, 1001: 17, 1003: 19, 1005: 21, 1007: 23, 1009: 25, 1014: 1042, 1015: 1043, 1016: 20, 1021: 700, 1022: 701,
	1028: 26, 1115: 1114, 1182: 1082, 1183: 1083, 1185: 1184, 1231: 1700, 1270: 1266, 2951: 2950, 199: 114, 3807: 3802,
	1041: 869, 651: 650, 1040: 829, 143: 142,
}

// builtIn describes a type by its number alone, which is all that is known of one
// that the catalog does not have for the column any more.
func builtIn(oid uint32) column.TypeInfo {
	t := column.TypeInfo{OID: oid, Schema: "pg_catalog", Name: fmt.Sprintf("type %d", oid), Kind: 'b', TypMod: -1}
	if elem, ok := arrays[oid]; ok {
		e := builtIn(elem)
		t.Elem = &e
	}
	return t
}
