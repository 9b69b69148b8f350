package check

import "github.com/walpost/walpost/internal/relay/health"

// RegistryFacts is the answer of one address of a schema registry.
type RegistryFacts struct {
	Converter string // "key" or "value"
	Address   string // without credentials
	Registers bool   // the converter registers its schemas
	Err       error
	Unsure    bool // the server answered, but does not list schemas

	Rule          error // a subject has a rule that walpost does not run
	BeforeUpgrade bool  // Rule is only a warning, because the upgrade does not cause it
}

// JudgeRegistries judges the schema registries. A converter uses the first address that answers.
func JudgeRegistries(all []RegistryFacts) Report {
	w := &checkWriter{part: health.Registry}
	answers := make(map[string]bool)
	for _, f := range all {
		answers[f.Converter] = answers[f.Converter] || f.Err == nil
	}
	for _, f := range all {
		item := w.item("registry", f.Converter+" "+f.Address)
		switch {
		case f.Rule != nil:
			item.problem(failUnless(f.BeforeUpgrade), f.Rule)
		case f.Err != nil:
			item.problem(failUnless(f.Unsure || answers[f.Converter]), f.Err)
		case f.Registers:
			item.pass("the registry responds and allows reading; the relay registers schemas itself")
		default:
			item.pass("the registry responds and allows reading; schemas must be registered beforehand")
		}
	}
	return w.Report
}
