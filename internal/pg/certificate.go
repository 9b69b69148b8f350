package pg

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/keystore"
	"github.com/walpost/walpost/internal/base/smallfile"
)

// certificate reads the files of sslcert and sslkey that are not PEM, which is the only
// form that the driver knows: Java's driver wants the key as DER, or both in a PKCS #12
// file. It gives the DSN without them; nil: the driver reads them itself.
func certificate(dsn string) (rest string, pair *tls.Certificate, err error) {
	u, err := url.Parse(dsn)
	if err != nil || u.Scheme == "" || !u.Query().Has("sslkey") {
		return dsn, nil, nil
	}
	q := u.Query()
	key, err := smallfile.Read(q.Get("sslkey"))
	if err != nil || bytes.Contains(key, []byte("-----BEGIN ")) {
		return dsn, nil, nil
	}
	text, err := keystore.PEM(key, q.Get("sslpassword"))
	if err != nil {
		return dsn, nil, badDSN("the sslkey file cannot be read: "+err.Error(), fileHint)
	}
	if name := q.Get("sslcert"); name != "" && !bytes.Contains(text, []byte("CERTIFICATE")) {
		own, err := smallfile.Read(name)
		if err == nil {
			own, err = keystore.PEM(own, "")
		}
		if err != nil {
			return dsn, nil, badDSN("the sslcert file cannot be read", fileHint)
		}
		text = append(text, own...)
	}
	both, err := tls.X509KeyPair(text, text)
	if err != nil {
		return dsn, nil, badDSN("sslcert and sslkey are not a valid key pair: "+strings.TrimPrefix(err.Error(), "tls: "), dsnHint)
	}
	for _, name := range []string{"sslkey", "sslcert", "sslpassword"} {
		q.Del(name)
	}
	u.RawQuery = q.Encode()
	return u.String(), &both, nil
}

// present lets all attempts of a connection show a certificate.
func present(cfg *pgx.ConnConfig, pair *tls.Certificate) {
	if pair == nil {
		return
	}
	if cfg.TLSConfig != nil {
		cfg.TLSConfig.Certificates = []tls.Certificate{*pair}
	}
	for _, f := range cfg.Fallbacks {
		if f.TLSConfig != nil {
			f.TLSConfig.Certificates = []tls.Certificate{*pair}
		}
	}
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
