package keystore

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"

	"github.com/walpost/walpost/internal/base/shell"
)

// oidPBES2 identifies the only encryption scheme that package pkcs8 implements.
var oidPBES2 = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 5, 13}

// cipherError reports a PKCS #8 key with another scheme, which no password would open.
type cipherError struct {
	form string // PEM or DER
}

func (cipherError) Error() string {
	return "the key is encrypted with an older cipher, such as PBE-MD5-DES or PBE-SHA1-3DES, and walpost reads only PBES2"
}

// hasOlderCipher reports whether der is an encrypted PKCS #8 key whose scheme is not PBES2.
func hasOlderCipher(der []byte) bool {
	var key struct {
		Scheme    pkix.AlgorithmIdentifier
		Encrypted []byte
	}
	_, err := asn1.Unmarshal(der, &key)
	return err == nil && !key.Scheme.Algorithm.Equal(oidPBES2)
}

// HintOr returns how to convert the key at path if err is due to its cipher, and otherwise fallback.
// The command leaves the original in place, because Java may be unable to read the result.
func HintOr(err error, path, fallback string) string {
	cipher, ok := errors.AsType[cipherError](err)
	if !ok {
		return fallback
	}
	return "give walpost a converted copy with the same password: openssl pkcs8 -topk8 -v2 aes-256-cbc -provider legacy -provider default" +
		" -inform " + cipher.form + " -in " + shell.Quote(path) + " -out " + shell.Quote(path+".pem")
}
