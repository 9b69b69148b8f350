// Package debezium relays with a Debezium connector's configuration: it finds
// the tables, makes what the connector would make when it starts, and makes the
// records that Debezium would make.
//
// The parts are in its subpackages. connectorconfig reads the connector's
// configuration, and start makes publication and slot. router makes records, with the
// help of columninfo and column (PostgreSQL's types), kafkaconnect and registry
// (converters), expand (JSON), transform (Connect's transforms) and javaregex. This
// package puts them together as a route.Translator. takeover and offsets are for the
// change from Debezium to walpost.
//
// What a row's column means is asked from the catalog when the stream describes
// the table: at the first row of every connection, and after every change of the
// table. A default that was changed between the writing of a row and that moment
// is not known any more; a table that is gone since is taken as it was when it was
// last seen, or at the start.
package debezium
