package cleanup

import (
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay/retention"
)

// assignTenants sets OnlyTenant and Tenants in each table.
func assignTenants(cfg *config.Config, tables []retention.Table) {
	if cfg.Debezium.Enabled() {
		return // a connector does not send the configured headers
	}
	var tenants []string
	for i := range tables {
		t := &tables[i]
		if plan := rows.PlanOf(cfg, t.Def); plan != nil && plan.ConstantTenant() != "" {
			t.OnlyTenant = plan.ConstantTenant()
			tenants = append(tenants, t.OnlyTenant)
		}
	}
	for i := range tables {
		tables[i].Tenants = tenants
	}
}
