package config

import (
	"strings"

	"github.com/walpost/walpost/internal/pg"
)

// applyHostAddr makes libpq's hostaddr the host, because pgx does not know that parameter. It replaces PGHOST.
// Beside a host it is refused: the checks for TLS and tokens assume that the host is the server that is dialed.
func (c *connString) applyHostAddr() error {
	address := c.resolve("hostaddr", "")
	if address == "" {
		return nil
	}
	if c.namesHost() {
		return pg.BadDSN("host and hostaddr (or PGHOSTADDR) are both set",
			"remove one of them; sslmode=verify-full needs a host that resolves to the server and is named in its certificate")
	}
	c.set("host", address)
	return nil
}

// namesHost reports whether the DSN or its service has a host.
func (c *connString) namesHost() bool {
	host, given := c.get("host")
	if given {
		return host != ""
	}
	_, rest, _ := strings.Cut(c.base, "://")
	servers, _, _ := strings.Cut(rest[userInfoEnd(rest):], "/")
	for server := range strings.SplitSeq(servers, ",") {
		if server != "" && !strings.HasPrefix(server, ":") {
			return true
		}
	}
	return c.serviceSettings()["host"] != ""
}
