// Package registry makes the bytes of the converters whose schemas are kept in a
// schema registry: Avro of Apicurio and of Confluent, Confluent's Protobuf and JSON Schema, and
// Apicurio's JSON with a schema's id.
//
// A Connect schema becomes the very text that Java's AvroData writes, member by
// member, because a registry compares texts: other text would be a new version of
// the schema. Two rules of the converters are kept that one would not expect. An
// optional value with a default is written as the default when it is null; and
// Apicurio takes the schema of an expanded payload from the record, Confluent from
// the optional column, so that the one has no branch of a union before it and the
// other has.
//
// A schema with rules for writing is refused, because they may encrypt fields (rules.go).
//
// A schema's id is cached, and checked again periodically (recheck.go). What the registry refuses is the row's fault, and the
// row is quarantined. A registry that does not answer, or refuses the login, is tried again
// (kafkaconnect.Error's Passing).
package registry
