package stored

import "strings"

// InVain is checkpoint.in_vain: what the last relay found missing in Kafka. It will probably be missing at the next
// start too, which therefore waits less for it.
type InVain struct {
	TransactionCoordinator bool
	GroupCoordinator       bool
	Leader                 bool // of some partition
	DeletedTopics          []string
}

const (
	transactionCoordinator = "transaction coordinator"
	groupCoordinator       = "group coordinator"
	leader                 = "leader"
)

// DeletedTopicPrefix precedes the name of a deleted topic.
const DeletedTopicPrefix = "topic "

// DeletedTopicSQL is the entry of a deleted topic.
func DeletedTopicSQL(topic string) string { return `'` + DeletedTopicPrefix + `' || ` + topic }

// Entries returns the column's value. It is never nil, which would be NULL.
func (v InVain) Entries() []string {
	entries := []string{}
	if v.TransactionCoordinator {
		entries = append(entries, transactionCoordinator)
	}
	if v.GroupCoordinator {
		entries = append(entries, groupCoordinator)
	}
	if v.Leader {
		entries = append(entries, leader)
	}
	for _, topic := range v.DeletedTopics {
		entries = append(entries, DeletedTopicPrefix+topic)
	}
	return entries
}

// ParseInVain decodes the column. It ignores entries that a newer release has added.
func ParseInVain(entries []string) (v InVain) {
	for _, entry := range entries {
		switch topic, deleted := strings.CutPrefix(entry, DeletedTopicPrefix); {
		case entry == transactionCoordinator:
			v.TransactionCoordinator = true
		case entry == groupCoordinator:
			v.GroupCoordinator = true
		case entry == leader:
			v.Leader = true
		case deleted:
			v.DeletedTopics = append(v.DeletedTopics, topic)
		}
	}
	return v
}
