// Command refused shows that events which Kafka refuses stop nothing but their own
// aggregates, and that an operator can mend all of them:
//
//	go run ./test/refused                 # two minutes
//	go run ./test/refused -kill 10s       # and the relay is killed every ten seconds
//	go run ./test/refused -apart 500ms    # the refused events come one by one, and not at once
//
// A relay with its default settings stands under a steady load. In the middle of it come
// events that Kafka refuses, for every reason that walpost's own configuration can give it,
// a topic that does not exist, and one that the relay may not write. The command
//
//   - compares what an event of the other aggregates waits between its commit and Kafka,
//     before and during that
//   - waits until the slot has moved past all of it
//   - reads "walpost status", and does what its hints say, and nothing else: Kafka's
//     settings by their names, and walpost's commands letter by letter
//   - compares the table with the topics: every event once, in order per aggregate
//
// The exit code is 1 when anything of that does not hold. The waits have no limit: they
// depend on the machine, and their ratio is printed.
package main
