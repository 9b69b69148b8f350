package config

import (
	"net/url"

	"github.com/walpost/walpost/internal/base/problem"
)

// JDBCProperty is a property of PostgreSQL's JDBC driver.
type JDBCProperty struct{ Name, Value string }

// IsSecurityProperty reports whether a driver's property chooses how a connection is secured.
func IsSecurityProperty(name string) bool {
	folded := fold(name)
	return libpqName(name) == "channel_binding" || protective.MatchString(folded) && !harmless.MatchString(folded)
}

// TranslateJDBC returns libpq's parameters for the JDBC driver's properties, or refuses them, as for a JDBC URL in
// postgres.dsn. envMode is PGSSLMODE.
func TranslateJDBC(properties []JDBCProperty, envMode string) (url.Values, error) {
	c := &connString{foreign: true}
	for _, p := range properties {
		c.params = append(c.params, dsnParam{key: p.Name, value: p.Value})
	}
	_, bad := c.translateNames()
	if bad == nil {
		bad = c.translateTLS(envMode)
	}
	if bad != nil {
		return nil, &problem.Error{Text: bad.Text, Fix: problem.Plain(bad.Hint())}
	}
	params := url.Values{}
	for _, p := range c.params {
		params.Set(p.key, p.value)
	}
	return params, nil
}
