package streaming

// Consumer is the reader of a session that can use protocol 2. It must handle a FallbackError.
type Consumer interface {
	// WantsStreaming reports whether the session should stream large transactions. It is called after slot.Begin.At.
	WantsStreaming() bool
	// CheckCatalog can veto a streamed transaction at its commit. The server can omit the very abort after which it
	// decodes with an outdated catalog, and then nothing in the stream shows that rows are missing.
	CheckCatalog() error
}
