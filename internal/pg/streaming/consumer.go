package streaming

// Consumer is a slot.Begin that can read protocol 2, and handles a FallbackError. Any other gets protocol 1.
type Consumer interface {
	// WantsStreaming reports whether the session should stream large transactions. It is called after At.
	WantsStreaming() bool
	// CheckCatalog can veto a streamed transaction at its commit. The server can omit the very abort after which it
	// decodes with an outdated catalog, and then nothing in the stream shows that rows are missing.
	CheckCatalog() error
}
