package keystore

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"
)

const (
	typeCertificate = "CERTIFICATE"
	typeKey         = "PRIVATE KEY"
	typeEncrypted   = "ENCRYPTED PRIVATE KEY"
)

// errPassword is the usual fault of a store that cannot be read.
var errPassword = errors.New("the password is wrong, or the file is neither PEM, JKS nor PKCS #12")

// PEM gives the certificates of a file, and its key if it has one, as PEM. The file can be
//
//   - PEM: then only an encrypted key is changed
//   - DER, which has either certificates or one key (PKCS #8)
//   - a store with both: JKS or PKCS #12
func PEM(data []byte, password string) ([]byte, error) {
	switch {
	case bytes.Contains(data, []byte("-----BEGIN ")):
		return decrypted(data, password)
	case bytes.HasPrefix(data, []byte{0xfe, 0xed, 0xfe, 0xed}):
		return fromJKS(data, password)
	}
	if certificates, err := x509.ParseCertificates(data); err == nil && len(certificates) > 0 {
		var out []byte
		for _, c := range certificates {
			out = block(out, typeCertificate, c.Raw)
		}
		return out, nil
	}
	if _, err := x509.ParsePKCS8PrivateKey(data); err == nil {
		return block(nil, typeKey, data), nil
	}
	if hasOlderCipher(data) {
		return nil, cipherError{form: "DER"}
	}
	if key, err := pkcs8.ParsePKCS8PrivateKey(data, []byte(password)); err == nil {
		return addKey(nil, key)
	}
	return fromPKCS12(data, password)
}

func block(dst []byte, kind string, der []byte) []byte {
	return append(dst, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})...)
}

func decrypted(data []byte, password string) ([]byte, error) {
	if !bytes.Contains(data, []byte("ENCRYPTED")) {
		return data, nil
	}
	var out []byte
	for b, rest := pem.Decode(data); b != nil; b, rest = pem.Decode(rest) {
		if b.Headers["DEK-Info"] != "" {
			der, err := x509.DecryptPEMBlock(b, []byte(password)) //nolint:staticcheck // OpenSSL's traditional format, which libpq reads
			if err != nil {
				return nil, errPassword
			}
			b = &pem.Block{Type: typeKey, Bytes: der}
		}
		if b.Type != typeEncrypted {
			out = append(out, pem.EncodeToMemory(b)...)
			continue
		}
		if hasOlderCipher(b.Bytes) {
			return nil, cipherError{form: "PEM"}
		}
		key, err := pkcs8.ParsePKCS8PrivateKey(b.Bytes, []byte(password))
		if err != nil {
			return nil, errPassword
		}
		if out, err = addKey(out, key); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func addKey(dst []byte, key any) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("private key: %w", err)
	}
	return block(dst, typeKey, der), nil
}

func fromJKS(data []byte, password string) ([]byte, error) {
	store := keystore.New()
	if err := store.Load(bytes.NewReader(data), []byte(password)); err != nil {
		return nil, errPassword
	}
	var out []byte
	aliases := store.Aliases()
	slices.Sort(aliases)
	for _, alias := range aliases {
		if store.IsTrustedCertificateEntry(alias) {
			entry, err := store.GetTrustedCertificateEntry(alias)
			if err != nil {
				return nil, err
			}
			out = block(out, typeCertificate, entry.Certificate.Content)
			continue
		}
		entry, err := store.GetPrivateKeyEntry(alias, []byte(password))
		if err != nil {
			return nil, fmt.Errorf("the key %q: %w", alias, errPassword)
		}
		out = block(out, typeKey, entry.PrivateKey)
		for _, c := range entry.CertificateChain {
			out = block(out, typeCertificate, c.Content)
		}
	}
	return out, nil
}

func fromPKCS12(data []byte, password string) ([]byte, error) {
	var out []byte
	if trusted, err := pkcs12.DecodeTrustStore(data, password); err == nil {
		for _, c := range trusted {
			out = block(out, typeCertificate, c.Raw)
		}
		return out, nil
	}
	key, certificate, chain, err := pkcs12.DecodeChain(data, password)
	if err != nil {
		return nil, errPassword
	}
	if out, err = addKey(out, key); err != nil {
		return nil, err
	}
	for _, c := range append([]*x509.Certificate{certificate}, chain...) {
		out = block(out, typeCertificate, c.Raw)
	}
	return out, nil
}
