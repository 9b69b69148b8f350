// Command generate writes ent's client. The feature sql/execquery lets its transactions write events.
package main

import (
	"log"

	"entgo.io/ent/entc"
	"entgo.io/ent/entc/gen"
)

func main() {
	if err := entc.Generate("./schema", &gen.Config{Features: []gen.Feature{gen.FeatureExecQuery}}); err != nil {
		log.Fatal(err)
	}
}
