package changes

import (
	"fmt"
	"strings"
	"testing"
)

func TestHundredRoundsDrawEverything(t *testing.T) {
	t.Parallel()
	var drawn strings.Builder
	for number := 1; number <= 100; number++ {
		p := drawPlan(1, number, false).String()
		if again := drawPlan(1, number, false).String(); again != p {
			t.Fatalf("one seed drew %s and %s", p, again)
		}
		drawn.WriteString(p)
	}
	want := []string{"recovers=true", "recovers=false", "replicas=true"}
	for _, l := range anyLayout {
		want = append(want, fmt.Sprintf("%s, owner=true", l), fmt.Sprintf("%s, owner=false", l))
	}
	for _, c := range catalog {
		want = append(want, "stop+"+c.name, "kill+"+c.name)
		for _, variant := range c.variants {
			want = append(want, step{change: c, variant: variant}.String())
		}
	}
	for _, text := range want {
		if !strings.Contains(drawn.String(), text) {
			t.Errorf("no round has %s", text)
		}
	}
}

func TestFortyRoundsDrawEverySecondFault(t *testing.T) {
	t.Parallel()
	drawn := map[string]bool{}
	for number := 1; number <= 40; number++ {
		p := drawPlan(1, number, true)
		if !p.recovers || !strings.Contains(p.String(), "lose-slot then ") {
			t.Errorf("no recovery is disturbed in %s", p)
		}
		for _, s := range p.steps {
			drawn[s.second] = true
		}
	}
	for _, fault := range secondFaults {
		if !drawn[fault] {
			t.Errorf("no round has %s", fault)
		}
	}
}
