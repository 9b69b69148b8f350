package stored

import "testing"

func TestExplanation(t *testing.T) {
	t.Parallel()
	for e, parts := range map[Explanation][2]string{
		"":                          {},
		"no leader":                 {"no leader", ""},
		`topic "a;b"; grant; retry`: {`topic "a;b"`, "grant; retry"},
	} {
		equal(t, string(e), [2]string{e.Cause(), e.Hint()}, parts)
		equal(t, "encoded", Explain(parts[0], parts[1]), e)
	}
}

func TestQuarantineDetail(t *testing.T) {
	t.Parallel()
	type parts struct {
		refusal, notTried, latest Explanation
		creationFailed, minISR    bool
	}
	const (
		notCreated = "the topic does not exist, and cannot be made: POLICY_VIOLATION; create it"
		replicas   = "too few replicas; lower min.insync.replicas"
	)
	for d, want := range map[QuarantineDetail]parts{
		"":                    {},
		"too large; raise it": {refusal: "too large; raise it", latest: "too large; raise it"},
		"too large; raise it; not tried: no leader; start a broker": {refusal: "too large; raise it", notTried: "no leader; start a broker", latest: "no leader; start a broker"},
		"; not tried: no leader":                                    {notTried: "no leader", latest: "no leader"},
		notCreated:                                                  {refusal: notCreated, latest: notCreated, creationFailed: true},
		"missing; not tried: " + notCreated:                         {refusal: "missing", notTried: notCreated, latest: notCreated, creationFailed: true},
		notCreated + "; not tried: no leader":                       {refusal: notCreated, notTried: "no leader", latest: "no leader"},
		replicas:                                                    {refusal: replicas, latest: replicas, minISR: true},
		replicas + ", and restart":                                  {refusal: replicas + ", and restart", latest: replicas + ", and restart"},
	} {
		equal(t, string(d), parts{d.Refusal(), d.NotTried(), d.Latest(), d.TopicCreationFailed(), d.SuggestsMinISRWithoutRestart()}, want)
	}
}

func TestQuarantineDetailAfterCrash(t *testing.T) {
	t.Parallel()
	const want = "a relay ended while it published this event, perhaps for want of memory. Before that: too large; raise it"
	once := QuarantineDetail("too large; raise it").AfterCrash()
	equal(t, "once", once, want)
	equal(t, "twice", once.AfterCrash(), want)
}
