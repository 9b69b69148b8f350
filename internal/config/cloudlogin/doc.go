// Package cloudlogin gets the tokens with which walpost logs in to Kafka and
// PostgreSQL: from an OIDC token endpoint, from a file, or through the credential
// chains of AWS, Google and Azure.
//
// It is the only package that links the vendors' libraries, and only internal/wire
// imports it. Every failure is an [*Error], which names the service and contains
// neither a token nor a secret.
//
// A source fetches nothing until its first token is requested. From then on it renews
// in the background for the life of the process, so create one for each login.
package cloudlogin
