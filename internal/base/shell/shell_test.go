package shell

import (
	"os/exec"
	"testing"
)

func TestShellTakesValuesAsTheyAre(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"", "a;echo b;#", "$(echo a)`echo b`", `it's\'`, `public."Outbox"`, "a\nb", "*", "~"} {
		got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf '%s|' "+Flags("-t", []string{value, "b"})).Output()
		if want := "-t|" + value + "|-t|b|"; err != nil || string(got) != want {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	if got := Quote("outbox.event.order_1-a"); got != "outbox.event.order_1-a" {
		t.Errorf("got %s", got)
	}
}
