package pg

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/jackc/pgx/v5"
)

// TLSConfigs returns the TLS settings of each connection attempt that uses TLS. Changing them changes cfg.
func TLSConfigs(cfg *pgx.ConnConfig) []*tls.Config {
	var configs []*tls.Config
	for _, attempt := range attempts(&cfg.Config) {
		if attempt.TLSConfig != nil {
			configs = append(configs, attempt.TLSConfig)
		}
	}
	return configs
}

// Certificates returns the server's chain and the client's certificate of a connection. Both are nil without TLS.
func Certificates(conn *pgx.Conn) (server, client []*x509.Certificate) {
	secure, ok := conn.PgConn().Conn().(*tls.Conn)
	if !ok {
		return nil, nil
	}
	state := secure.ConnectionState()
	if server = state.PeerCertificates; len(state.VerifiedChains) > 0 {
		server = state.VerifiedChains[0]
	}
	if own := conn.Config().TLSConfig; own != nil && len(own.Certificates) > 0 && own.Certificates[0].Leaf != nil {
		client = []*x509.Certificate{own.Certificates[0].Leaf}
	}
	return server, client
}
