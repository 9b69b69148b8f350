package sink

// topicMap holds the topics that the sink knows, by name. The sink's mutex guards it.
type topicMap map[string]*topic
