package registry

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// ruleSet has the rules of a Confluent data contract. Confluent's serializer runs them on
// every value, for example to encrypt fields. walpost runs none, so it refuses the schema.
// Migration rules are left out because only consumers run them.
type ruleSet struct {
	Domain   []rule `json:"domainRules"`
	Encoding []rule `json:"encodingRules"`
	EnableAt string `json:"enableAt"`
}

type rule struct {
	Name     string `json:"name"`
	Type     string `json:"type"`
	Mode     string `json:"mode"`
	Disabled bool   `json:"disabled"`
}

// ruleError is a rule that a writer must run.
type ruleError struct {
	rule  rule
	where string
}

func (e *ruleError) Error() string {
	return fmt.Sprintf("%s has the rule %q of type %q, and walpost does not run schema rules", e.where, e.rule.Name, e.rule.Type)
}

const ruleHint = "keep this connector in Debezium; if events may be published without the rule, set the converter's rule.executors.NAME.disabled=true"

// ruleOptions are the converter's options that switch rules on and off.
type ruleOptions struct {
	disabled    map[string]bool // by rule name, _TYPE_ or _default_
	environment string
}

func (r *reader) ruleOptions() ruleOptions {
	o := ruleOptions{disabled: map[string]bool{}, environment: strings.ToUpper(r.text("execution.environment"))}
	for option := range r.options {
		rest, executor := strings.CutPrefix(option, "rule.executors.")
		if name, ok := strings.CutSuffix(rest, ".disabled"); ok && executor {
			o.disabled[name] = r.flag(option, false)
		}
	}
	return o
}

// check returns an error for the first rule of the set that applies to writing.
func (o ruleOptions) check(set ruleSet, where string) error {
	for _, r := range slices.Concat(set.Domain, set.Encoding) {
		if !slices.Contains([]string{"READ", "UPGRADE", "DOWNGRADE", "UPDOWN"}, r.Mode) && !o.off(r, set.EnableAt) {
			return &ruleError{r, where}
		}
	}
	return nil
}

// off follows the serializer's order: the options, then the rule set, then the rule.
func (o ruleOptions) off(r rule, enableAt string) bool {
	for _, name := range []string{r.Name, "_" + r.Type + "_", "_default_"} {
		if disabled, set := o.disabled[name]; set {
			return disabled
		}
	}
	elsewhere := (enableAt == "GATEWAY" || enableAt == "SERVER") && enableAt != o.environment
	return r.Disabled || enableAt == "NONE" || elsewhere
}

// checkSubject checks the rule sets that the registry adds to a subject's schemas. The
// subject's configuration falls back to that of its context or of the registry.
func (c *confluent) checkSubject(at subject) error {
	var config struct {
		Default  ruleSet `json:"defaultRuleSet"`
		Override ruleSet `json:"overrideRuleSet"`
	}
	if err := c.askOptional("config/"+url.PathEscape(at.name)+"?defaultToGlobal=true", &config); err != nil {
		return err
	}
	return cmp.Or(c.rules.check(config.Override, "the subject's override rule set"), c.rules.check(config.Default, "the subject's default rule set"))
}

// checkVersion checks the rules in an answer. If that may not describe the stored
// version, it also fetches the schema by id: a new version inherits the rules of the
// previous one, and many registries answer a registration with the id alone.
func (c *confluent) checkVersion(at subject, found *version, partial bool) error {
	where := fmt.Sprintf("the schema with id %d", found.ID)
	if err := c.rules.check(found.Rules, where); err != nil || !partial || found.ID <= 0 {
		return err
	}
	var stored version
	if err := c.askOptional(fmt.Sprintf("schemas/ids/%d?subject=%s", found.ID, url.QueryEscape(at.name)), &stored); err != nil {
		return err
	}
	return c.rules.check(stored.Rules, where)
}
