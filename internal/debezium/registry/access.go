package registry

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/walpost/walpost/internal/keystore"
)

// access sets who asks a registry, and how: with a password, a token or a certificate.
func (r *reader) access(c *client, ssl, header string) {
	c.http = &http.Client{Timeout: patience, CheckRedirect: sameServer} // tokens are asked for without a deadline of their own
	if t := r.tls(ssl); t != nil {
		c.http.Transport = &http.Transport{TLSClientConfig: t, Proxy: http.ProxyFromEnvironment}
	}
	for name, value := range r.options {
		if name, ok := strings.CutPrefix(name, header); ok {
			c.headers = append(c.headers, name, strings.TrimSpace(value))
		}
	}
}

// sameServer lets a client follow only redirects that keep the host, and TLS: each request has the credentials.
func sameServer(next *http.Request, before []*http.Request) error {
	asked := before[0].URL
	if next.URL.Hostname() != asked.Hostname() || asked.Scheme == "https" && next.URL.Scheme != "https" {
		return errors.New("the server redirects there, and credentials go only to the configured host: configure that address if you trust it")
	}
	if len(before) >= 10 {
		return errors.New("stopped after 10 redirects")
	}
	return nil
}

// tokens lets a client ask for tokens by OAuth's client credentials.
func (r *reader) tokens(c *client, endpoint, id, secret, scope string) {
	config := clientcredentials.Config{ClientID: id, ClientSecret: secret, TokenURL: endpoint, Scopes: strings.Fields(scope)}
	c.http = config.Client(context.WithValue(context.Background(), oauth2.HTTPClient, c.http))
	c.http.CheckRedirect = sameServer
	c.http.Timeout = 0 // questions to the registry have a deadline
}

// tls reads the stores after a prefix; nil: there are none.
func (r *reader) tls(prefix string) *tls.Config {
	trusted := []byte(r.text(prefix + "truststore.certificates"))
	if len(trusted) == 0 {
		trusted = r.store(prefix+"truststore.location", r.text(prefix+"truststore.password"))
	}
	own := r.store(prefix+"keystore.location", first(r.text(prefix+"keystore.password"), r.text(prefix+"key.password")))
	if len(trusted)+len(own) == 0 {
		return nil
	}
	t := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(trusted) > 0 {
		if t.RootCAs = x509.NewCertPool(); !t.RootCAs.AppendCertsFromPEM(trusted) {
			r.fail(prefix+"truststore.location", r.text(prefix+"truststore.location"), errors.New("there is no certificate in it"), "name the store with the registry's authority")
		}
	}
	if len(own) > 0 {
		pair, err := tls.X509KeyPair(own, own)
		if err != nil {
			r.fail(prefix+"keystore.location", r.text(prefix+"keystore.location"), err, "name a store with a key and its certificate")
		}
		t.Certificates = []tls.Certificate{pair}
	}
	return t
}

func (r *reader) store(option, password string) []byte {
	file := r.text(option)
	if file == "" {
		return nil
	}
	data, err := os.ReadFile(file)
	if err == nil {
		data, err = keystore.PEM(data, password)
	}
	if err != nil {
		r.fail(option, file, err, "name a file that can be read, with its password beside it")
	}
	return data
}

func first(texts ...string) string {
	for _, t := range texts {
		if t != "" {
			return t
		}
	}
	return ""
}
