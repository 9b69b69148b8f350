package config

import (
	"cmp"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// connString is a DSN taken apart. Parts that nobody changes keep their spelling.
type connString struct {
	base   string // a URL up to its query; empty for libpq's keyword=value form
	params []dsnParam
	// foreign is set for JDBC and Npgsql, which pass no unknown parameter on to the server.
	foreign bool
}

type dsnParam struct {
	key, value string
	raw        string // the pair as it was written; empty once it was changed
	// afterPassword is set if the pair may be the end of a password that was not quoted.
	afterPassword bool
}

var (
	// urlScheme also matches JDBC's prefix and SQLAlchemy's name of the driver.
	urlScheme   = regexp.MustCompile(`(?i)^(jdbc:)?(postgres(?:ql)?)(?:\+\w+)?://`)
	keywordPair = regexp.MustCompile(`(?s)^\s*([^\s=]+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|((?:[^\s'\\]|\\.)(?:[^\s\\]|\\.)*)|$)`)
	backslashed = regexp.MustCompile(`(?s)\\(.)`)
	// Npgsql's form has a semicolon after the first value or before the host. In libpq's form, only a password would.
	npgsqlStart = regexp.MustCompile(`^[A-Za-z][A-Za-z _]*=[^=;]*;`)
	npgsqlHost  = regexp.MustCompile(`;(host|server|\s*Host|\s*Server)\s*=`)
	npgsqlPair  = regexp.MustCompile(`^([A-Za-z][\w -]*?)\s*=\s*(?:"((?:[^"]|"")*)"|'((?:[^']|'')*)'|([^;"'][^;]*?)?)\s*(?:;[\s;]*|$)`)
)

func isNpgsql(text string) bool {
	if urlScheme.MatchString(text) {
		return false
	}
	if _, libpq := splitKeywords(text); libpq && strings.HasPrefix(text, "host=") && !npgsqlStart.MatchString(text) {
		return false
	}
	return npgsqlStart.MatchString(text) && !strings.HasPrefix(text, "password") || npgsqlHost.MatchString(text)
}

// splitDSN takes a URL or libpq's keywords apart, and reports whether the text is either.
func splitDSN(text string) (*connString, bool) {
	m := urlScheme.FindStringSubmatch(text)
	if m == nil {
		return splitKeywords(text)
	}
	rest := text[len(m[0]):]
	login := userInfoEnd(rest)
	address, query, _ := strings.Cut(rest[login:], "?")
	c := &connString{base: strings.ToLower(m[2]) + "://" + rest[:login] + address, foreign: m[1] != ""}
	for pair := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		key, value, _ := strings.Cut(pair, "=")
		unescape := unescapeLibpq
		if c.foreign {
			unescape, pair = url.QueryUnescape, "" // for Java, + is a space and = needs no escape
		}
		key, keyErr := unescape(key)
		value, err := unescape(value)
		if keyErr != nil || err != nil {
			return nil, false
		}
		c.add(key, value, pair)
	}
	return c, true
}

// unescapeLibpq decodes a key or value of a URL's query as libpq and pgx do, which ignore spaces around it.
func unescapeLibpq(text string) (string, error) { return url.PathUnescape(strings.Trim(text, " ")) }

// userInfoEnd returns the length of "user:password@" at the start of rest, as libpq finds it.
func userInfoEnd(rest string) int {
	if i := strings.IndexAny(rest, "@/"); i >= 0 && rest[i] == '@' {
		return i + 1
	}
	return 0
}

// hasPassword reports whether the DSN itself contains a password that is not empty.
func hasPassword(dsn string) bool {
	c, ok := splitDSN(dsn)
	if !ok {
		return false
	}
	password, given := c.get("password")
	if !given {
		_, rest, _ := strings.Cut(c.base, "://")
		_, password, _ = strings.Cut(strings.TrimSuffix(rest[:userInfoEnd(rest)], "@"), ":")
	}
	return password != ""
}

func splitKeywords(text string) (*connString, bool) {
	c := &connString{}
	for strings.TrimSpace(text) != "" {
		m := keywordPair.FindStringSubmatch(text)
		if m == nil || strings.Contains(m[1], "://") {
			return nil, false
		}
		raw := strings.TrimLeft(m[0], " \t\r\n")
		if m[2]+m[3] == "" {
			raw = ""
		}
		c.add(m[1], backslashed.ReplaceAllString(m[2]+m[3], "$1"), raw)
		text = text[len(m[0]):]
	}
	return c, true
}

func splitNpgsql(text string) (*connString, bool) {
	c := &connString{foreign: true}
	for text != "" {
		m := npgsqlPair.FindStringSubmatch(text)
		if m == nil {
			return nil, false
		}
		c.add(m[1], strings.ReplaceAll(m[2], `""`, `"`)+strings.ReplaceAll(m[3], "''", "'")+m[4], "")
		text = text[len(m[0]):]
	}
	return c, true
}

func (c *connString) add(key, value, raw string) {
	after := len(c.params) > 0 && strings.HasSuffix(libpqName(c.params[len(c.params)-1].key), "password")
	c.params = append(c.params, dsnParam{key: key, value: value, raw: raw, afterPassword: after})
}

// get returns the last value of a parameter, as drivers do.
func (c *connString) get(key string) (string, bool) {
	for _, p := range slices.Backward(c.params) {
		if p.key == key {
			return p.value, true
		}
	}
	return "", false
}

// take removes a parameter and returns its value.
func (c *connString) take(key string) (string, bool) {
	value, ok := c.get(key)
	c.params = slices.DeleteFunc(c.params, func(p dsnParam) bool { return p.key == key })
	return value, ok
}

func (c *connString) set(key, value string) {
	c.take(key)
	c.params = append(c.params, dsnParam{key: key, value: value})
}

// makeURL moves the server, the user and the database from the parameters into a URL.
func (c *connString) makeURL() {
	host, _ := c.take("host")
	port, _ := c.take("port")
	database, _ := c.take("dbname")
	hosts := strings.Split(host, ",")
	for i, h := range hosts {
		h = strings.TrimSpace(h)
		name, own, err := net.SplitHostPort(h)
		if err != nil {
			name = strings.Trim(h, "[]")
		}
		hosts[i] = net.JoinHostPort(strings.ReplaceAll(escape(name), "%3A", ":"), escape(cmp.Or(own, port, "5432")))
	}
	c.base = "postgres://"
	if user, _ := c.take("user"); user != "" {
		c.base += escape(user) + "@"
	}
	c.base += strings.Join(hosts, ",") + "/" + escape(database)
}

func escape(text string) string {
	return strings.ReplaceAll(url.QueryEscape(text), "+", "%20")
}

// String writes the DSN in libpq's syntax.
func (c *connString) String() string {
	pairs := make([]string, len(c.params))
	for i, p := range c.params {
		switch {
		case p.raw != "":
			pairs[i] = p.raw
		case c.base != "":
			pairs[i] = escape(p.key) + "=" + strings.ReplaceAll(escape(p.value), "%2F", "/")
		default:
			pairs[i] = p.key + "='" + strings.NewReplacer(`\`, `\\`, "'", `\'`).Replace(p.value) + "'"
		}
	}
	switch {
	case c.base == "":
		return strings.Join(pairs, " ")
	case len(pairs) == 0:
		return c.base
	}
	return c.base + "?" + strings.Join(pairs, "&")
}

// loginSecret matches the password in a URL's login, also after a colon that was escaped by mistake.
var loginSecret = regexp.MustCompile(`(?is)(:|%3A|;|=).*@$`)

// maskDSN returns a DSN in libpq's syntax with only its secrets masked. If the text cannot be
// taken apart with certainty, all of it is masked.
func maskDSN(dsn string) string {
	c, ok := splitDSN(dsn)
	if !ok {
		return Masked
	}
	if scheme, rest, isURL := strings.Cut(c.base, "://"); isURL {
		login := userInfoEnd(rest)
		c.base = scheme + "://" + loginSecret.ReplaceAllString(rest[:login], "${1}"+Masked+"@") + Mask(rest[login:], false)
	}
	for i, p := range c.params {
		switch {
		case p.mayBeSecret():
			c.params[i].raw = Masked
		case IsSecretName(p.key) || Mask(p.value, false) != p.value:
			c.params[i].raw = p.key + "=" + Masked
		case c.base != "" && p.key != "user" && strings.Contains(p.raw, "@"):
			return Masked // a password with an unescaped ? would end here
		}
	}
	return c.String()
}
