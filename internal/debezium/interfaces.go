package debezium

import "github.com/walpost/walpost/internal/record/route"

// Callers find these interfaces by type assertion, so only this list makes their methods required.
var (
	_ route.Adopter      = (*Translator)(nil)
	_ route.Extras       = (*Translator)(nil)
	_ route.Observer     = (*Translator)(nil)
	_ route.RegistryUser = (*Translator)(nil)
	_ route.Unasked      = (*Translator)(nil)
	_ route.CatalogPlan  = (*plan)(nil)
	_ route.LookupPlan   = (*plan)(nil)
	_ route.PlacedPlan   = (*plan)(nil)
	_ route.SnapshotPlan = (*plan)(nil)
	_ route.TopicPlan    = (*plan)(nil)
	_ route.UnsurePlan   = (*plan)(nil)
)
