// Package keystore reads certificates and keys in the forms in which Java keeps them, JKS,
// PKCS #12 and DER, and encrypted keys, and gives them as PEM. It also verifies certificates
// that do not name their host.
package keystore
