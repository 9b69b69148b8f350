package responsecheck

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go/protocol"
	"github.com/segmentio/kafka-go/protocol/apiversions"
	"github.com/segmentio/kafka-go/protocol/fetch"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"github.com/segmentio/kafka-go/protocol/produce"
	"github.com/segmentio/kafka-go/protocol/saslauthenticate"
	"github.com/segmentio/kafka-go/protocol/saslhandshake"

	"github.com/walpost/walpost/internal/testkit/allocs"
	"github.com/walpost/walpost/internal/testkit/must"
)

// broker answers with what it is given, some bytes at a time.
type broker struct {
	net.Conn
	answer []byte
	pieces int
}

func (b *broker) Write(p []byte) (int, error) { return len(p), nil }

func (b *broker) Read(p []byte) (int, error) {
	if len(b.answer) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), b.pieces)], b.answer)
	b.answer = b.answer[n:]
	return n, nil
}

// ask writes a request, byte by byte, and reads the response as the library does.
func ask(t *testing.T, version int16, request protocol.Message, answer []byte, pieces int) (protocol.Message, error) {
	t.Helper()
	c := Wrap(&broker{answer: answer, pieces: pieces}, "kafka:9092")
	var b bytes.Buffer
	must.OK(t, protocol.WriteRequest(&b, version, 7, "test", request))
	for _, one := range append([]byte{0, 0, 0, 2, 'o', 'k'}, b.Bytes()...) { // after a token of SASL
		if _, err := c.Write([]byte{one}); err != nil {
			t.Fatal(err)
		}
	}
	_, got, err := protocol.ReadResponse(bufio.NewReader(c), request.ApiKey(), version)
	return got, err
}

func TestConnection(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	right := &metadata.Response{ClusterID: strings.Repeat("c", 30_000), Brokers: []metadata.ResponseBroker{{Host: "kafka"}}}
	must.OK(t, protocol.WriteResponse(&b, 8, 7, right))
	for _, pieces := range []int{1, 4, 1000, 1 << 20} {
		got, err := ask(t, 8, &metadata.Request{}, b.Bytes(), pieces)
		if m, ok := got.(*metadata.Response); err != nil || !ok || m.ClusterID != right.ClusterID {
			t.Errorf("in pieces of %d: %v", pieces, err)
		}
	}
	for _, c := range []struct{ name, answer, want string }{
		{"huge", "\x7f\xff\xff\xff\x00\x00\x00\x07", "size of 2147483647 bytes"},
		{"negative", "\xff\xff\xff\xff", "size of 4294967295 bytes"},
		{"huge list", "\x00\x00\x00\x0c\x00\x00\x00\x07\x00\x00\x00\x00\x7f\xff\xff\xff", "declares 2147483647 elements, but 0 bytes remain (response to Metadata)"},
		{"another request's", "\x00\x00\x00\x04\x00\x00\x00\x08", "id is 8 instead of 7"},
		{"too long", "\x00\x00\x00\x04\x00\x00\x00\x07\x00", "longer than its declared size"},
		{"empty", "\x00\x00\x00\x00", "4 bytes, but 0 remain"},
		{"TLS", "\x15\x03\x03\x00\x02\x02\x50", "expecting TLS"},
		{"cut", "\x00\x00\x00\x0c\x00\x00", "unexpected EOF"},
		{"none", "", "EOF"},
	} {
		_, err := ask(t, 8, &metadata.Request{}, []byte(c.answer), 1000)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
		if wrong, ok := errors.AsType[*Error](err); ok && wrong.Broker != "kafka:9092" {
			t.Errorf("%s: the error names %q", c.name, wrong.Broker)
		}
	}
}

// TestSmallAnswersBeforeTheLogin: who has not shown yet that it is a broker cannot fill the memory.
func TestSmallAnswersBeforeTheLogin(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		request protocol.Message
		token   bool // of SASL, without a request
		refused bool
	}{
		{&apiversions.Request{}, false, true},
		{&saslhandshake.Request{}, false, true},
		{&saslhandshake.Request{}, true, true},
		{&saslauthenticate.Request{}, false, true},
		{&metadata.Request{}, false, false},
	} {
		c := Wrap(&broker{answer: []byte("\x00\x10\x00\x01"), pieces: 4}, "kafka")
		must.OK(t, protocol.WriteRequest(c, 0, 6, "test", &apiversions.Request{}))
		must.OK(t, protocol.WriteRequest(c, 0, 7, "test", tt.request))
		if tt.token {
			_, err := c.Write([]byte("\x00\x00\x00\x0cn,,n=me,r=12"))
			must.OK(t, err)
		}
		if _, err := c.Read(make([]byte, 4)); err == nil || strings.Contains(err.Error(), "limit of 1048576") != tt.refused {
			t.Errorf("%v, token %v: %v", tt.request.ApiKey(), tt.token, err)
		}
	}
}

// TestLargeFetchPasses: the connection has no copy of all of it, and checks the answer after it again.
func TestLargeFetchPasses(t *testing.T) {
	t.Parallel()
	answer := bytes.Repeat([]byte("records"), kept)
	binary.BigEndian.PutUint32(answer, uint32(len(answer)-4))
	binary.BigEndian.PutUint32(answer[4:], 7)
	b := &broker{answer: append(bytes.Clone(answer), "\x00\x00\x00\x04\x00\x00\x00\x08"...), pieces: 100_000}
	c := Wrap(b, "kafka")
	must.OK(t, protocol.WriteRequest(c, 11, 7, "test", &fetch.Request{}))
	got := make([]byte, len(answer))
	_, err := io.ReadFull(c, got[:4])
	must.OK(t, err)
	if read := len(answer) - len(b.answer); read > kept {
		t.Errorf("%d bytes were read before the first one was given", read)
	}
	if _, err = io.ReadFull(c, got[4:]); err != nil || !bytes.Equal(got, answer) {
		t.Errorf("the answer is not as it was sent: %v", err)
	}
	if _, err = c.Read(got); err == nil || !strings.Contains(err.Error(), "id is 8 instead of 7") {
		t.Errorf("the next answer: %v", err)
	}
}

// TestNoGarbage: there are thousands of responses to produce requests a second.
func TestNoGarbage(t *testing.T) {
	var request, answer bytes.Buffer
	must.OK(t, errors.Join(
		protocol.WriteRequest(&request, 8, 7, "test", &produce.Request{}),
		protocol.WriteResponse(&answer, 8, 7, &produce.Response{Topics: []produce.ResponseTopic{{Topic: "t", Partitions: make([]produce.ResponsePartition, 3)}}}),
	))
	b := &broker{pieces: 1000}
	c := Wrap(b, "kafka")
	read := make([]byte, 4096)
	if n := allocs.PerRun(1000, func() {
		b.answer = answer.Bytes()
		_, _ = c.Write(request.Bytes())
		if n, err := c.Read(read); n != answer.Len() {
			t.Fatal(n, err)
		}
	}); n > 0 {
		t.Errorf("%v allocations for an answer", n)
	}
}

// TestLargeClusters: partitions and brokers count with what the relay keeps for them, not only with what the library takes.
func TestLargeClusters(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		brokers, partitions int
		refused             bool
	}{{1000, 100_000, false}, {1, 140_000, true}, {10_000, 1, true}} {
		var b bytes.Buffer
		must.OK(t, protocol.WriteResponse(&b, 8, 7, &metadata.Response{
			Brokers: make([]metadata.ResponseBroker, test.brokers),
			Topics:  []metadata.ResponseTopic{{Partitions: make([]metadata.ResponsePartition, test.partitions)}},
		}))
		asked := request{stepsOf(protocol.Metadata, 8), protocol.Metadata, 7}
		if wrong := asked.check(b.Bytes()[4:]); (wrong != "") != test.refused {
			t.Errorf("%d brokers and %d partitions: %q", test.brokers, test.partitions, wrong)
		}
	}
}

func TestSeveralProduceRequestsInFlight(t *testing.T) {
	t.Parallel()
	topics := []string{"a", strings.Repeat("b", 9000), "c", "d"}
	var answers bytes.Buffer
	for i, topic := range topics {
		must.OK(t, protocol.WriteResponse(&answers, 8, int32(i), &produce.Response{Topics: []produce.ResponseTopic{{Topic: topic}}}))
	}
	for _, pieces := range []int{1, 7, 1000, 1 << 20} {
		c := Wrap(&broker{answer: answers.Bytes(), pieces: pieces}, "kafka:9092")
		for _, id := range []int32{0, 1, 2, 9} {
			must.OK(t, protocol.WriteRequest(c, 8, id, "test", &produce.Request{}))
		}
		in := bufio.NewReader(c)
		for _, topic := range topics[:3] {
			if _, got, err := protocol.ReadResponse(in, protocol.Produce, 8); err != nil || got.(*produce.Response).Topics[0].Topic != topic {
				t.Fatalf("in pieces of %d, the response for %.1s is wrong: %v", pieces, topic, err)
			}
		}
		if _, _, err := protocol.ReadResponse(in, protocol.Produce, 8); err == nil || !strings.Contains(err.Error(), "id is 3 instead of 9") {
			t.Errorf("in pieces of %d, another request's response gave %v", pieces, err)
		}
	}
}
