package template

import "testing"

func TestFilters(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ filters, value, want string }{
		{"lower", "Billing::ÄnderungV2", "billing::änderungv2"},
		{"snake", "Billing::LineItem", "billing_line_item"},
		{"snake", "HTTPRequestV2", "http_request_v2"},
		{"snake", "__ORDER_PLACED ", "order_placed"},
		{"kebab", `\App\Models\s3Bucket`, "app-models-s3-bucket"},
		{"last", "shop.Outer$Inner", "Inner"},
		{"last", "Shop.Order+Line, Shop, Version=1.0.0.0", "Line"},
		{"last", "Billing::", ""},
		{"safe", "a.b-ü:\xff", "a.b-___"},
		{" last | kebab", `App\Models\OrderLine`, "order-line"},
	} {
		parts, bad := ParseTopic("<aggregate_type|" + c.filters + ">")
		if bad != nil {
			t.Fatal(bad)
		}
		if got := string(parts[0].Apply([]byte("A."+c.value), 2)); got != "A."+c.want {
			t.Errorf("%q with %s gives %q, want A.%s", c.value, c.filters, got, c.want)
		}
	}
}

func TestParseValue(t *testing.T) {
	t.Parallel()
	for text, varies := range map[string]bool{"Ops <ops@example.com> <a|b> <": false, "<schema|kebab>": false, "<<id>>/<header:a|lower>/<id>": true} {
		if parts, bad := ParseValue(text); bad != nil || parts.String() != text || parts.VariesByRow() != varies {
			t.Errorf("%q gives %#v, %v", text, parts, bad)
		}
	}
	for _, text := range []string{"<kind>", "<eventType|snake>", "<event_type|snak>", "<header:>", "<id|>"} {
		if _, bad := ParseValue(text); bad == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
