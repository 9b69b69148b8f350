package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// instruction is a hint of "walpost status", and what an operator does who reads it.
type instruction struct {
	says *regexp.Regexp
	do   func(a *arena, ctx context.Context, m []string) error
}

var instructions = []instruction{
	{regexp.MustCompile(`^create topic ([^ ,:]+)`), func(a *arena, ctx context.Context, m []string) error {
		return topic.Create(ctx, a.kafka.Addr(), topic.Spec{Name: m[1], Partitions: 3})
	}},
	{regexp.MustCompile(`^set ([a-z.]+)=([^ ]+) on topic ([^ ,]+)`), func(a *arena, ctx context.Context, m []string) error {
		return a.set(ctx, m[3], m[1], m[2])
	}},
	{regexp.MustCompile(`if topic ([^ ]+) should have (\d+) partitions, add them`), func(a *arena, ctx context.Context, m []string) error {
		count, err := strconv.Atoi(m[2])
		if err != nil {
			return err
		}
		response, err := a.admin.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{Topics: []kafka.TopicPartitionsConfig{{Name: m[1], Count: int32(count)}}})
		if err == nil {
			err = response.Errors[m[1]]
		}
		return err
	}},
	{regexp.MustCompile(`^grant WRITE and DESCRIBE on topic ([^ ]+) to walpost's principal`), func(a *arena, ctx context.Context, m []string) error {
		return a.allow(ctx, []kafka.ACLEntry{
			acl(kafka.ResourceTypeTopic, m[1], kafka.PatternTypeLiteral, kafka.ACLOperationTypeWrite),
			acl(kafka.ResourceTypeTopic, m[1], kafka.PatternTypeLiteral, kafka.ACLOperationTypeDescribe),
		})
	}},
	{regexp.MustCompile(`^if the configuration is at fault, correct it and restart`), func(a *arena, _ context.Context, _ []string) error {
		return a.restart("plain.yaml", syscall.SIGTERM) // without the partition column
	}},
}

// command is one of walpost's own in a hint.
var command = regexp.MustCompile(`then run "walpost ([^"]+)"`)

func (a *arena) set(ctx context.Context, name, key, value string) error {
	response, err := a.admin.IncrementalAlterConfigs(ctx, &kafka.IncrementalAlterConfigsRequest{
		Resources: []kafka.IncrementalAlterConfigsRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: name,
			Configs: []kafka.IncrementalAlterConfigsRequestConfig{{Name: key, Value: value}},
		}},
	})
	if err == nil {
		err = response.Resources[0].Error
	}
	return err
}

// problem as status gives it.
type problem struct{ Text, Hint string }

// problems are those of the quarantine.
func (a *arena) problems(ctx context.Context) (list []problem, err error) {
	out, errOut, err := a.run(ctx, "status", "-o", "json", "--admin-listen", "off")
	var s struct{ Problems []problem }
	if parsed := json.Unmarshal([]byte(out), &s); parsed != nil { // it exits with 3 when there are any
		return nil, errors.Join(err, parsed, errors.New(errOut))
	}
	for _, p := range s.Problems {
		if strings.Contains(p.Text, "quarantined since") {
			list = append(list, p)
		}
	}
	return list, nil
}

// operate does what status says, until it says nothing any more.
func (a *arena) operate(ctx context.Context) error {
	named := map[string]bool{}
	mended := map[string]bool{}
	for deadline := time.Now().Add(patience); ; {
		list, err := a.problems(ctx)
		if err != nil {
			return err
		}
		if len(named) == 0 {
			if len(list) == 0 {
				return errors.New("status names no problem")
			}
			a.say("status:")
			for _, p := range list {
				fmt.Fprintf(a.opt.out, "          error: %s\n          hint: %s\n", p.Text, p.Hint)
			}
		}
		for _, p := range list {
			named[strings.Trim(p.Text[strings.LastIndex(p.Text, " ")+1:], "()")] = true
		}
		if len(list) == 0 {
			break
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("what status says does not mend this: %+v", list)
		}
		for _, p := range list {
			if err := a.follow(ctx, p, mended); err != nil {
				return fmt.Errorf("%q: %w", p.Hint, err)
			}
		}
		if err := retry.Wait(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
	for _, k := range kinds {
		if !named[k.reason] {
			return fmt.Errorf("status has not named %s (%s)", k.reason, k.what)
		}
	}
	for _, reason := range []string{"UNKNOWN_TOPIC_OR_PARTITION", "TOPIC_AUTHORIZATION_FAILED"} {
		if !named[reason] {
			return fmt.Errorf("status has not named %s", reason)
		}
	}
	a.say("mended by that: the quarantine is empty")
	return nil
}

// follow does what a hint says: a change in Kafka or of the configuration once, and
// walpost's command each time that the problem is still there.
func (a *arena) follow(ctx context.Context, p problem, mended map[string]bool) error {
	if !strings.Contains(p.Text, " for topic ") {
		return a.replace(ctx, p)
	}
	for _, i := range instructions {
		m := i.says.FindStringSubmatch(p.Hint)
		if m == nil {
			continue
		}
		if !mended[m[0]] {
			a.say("operator: %s", m[0])
			if err := i.do(a, ctx, m); err != nil {
				return err
			}
			mended[m[0]] = true
		}
		if c := command.FindStringSubmatch(p.Hint); c != nil {
			// Its exit code is 3 while the broker has not taken the change over.
			_, errOut, err := a.run(ctx, strings.Fields(c[1])...)
			if err == nil {
				a.say("operator: walpost %s", c[1])
			} else if !strings.Contains(errOut, "refused") && !strings.Contains(errOut, "still not retried") {
				return err
			}
		}
		return nil
	}
	return errors.New("the operator does not know what to do")
}

// name is the command of a hint that needs the name of a topic.
var name = regexp.MustCompile(`or name a topic with "walpost (quarantine replace [^"]+ --to-topic) TOPIC --reason WHY"`)

// replace gives events a topic that have none, as the last part of the hint says.
func (a *arena) replace(ctx context.Context, p problem) error {
	c := name.FindStringSubmatch(p.Hint)
	if c == nil {
		return errors.New("the operator does not know what to do")
	}
	if err := topic.Create(ctx, a.kafka.Addr(), topic.Spec{Name: prefix + "mended", Partitions: 1}); err != nil && !errors.Is(err, kafka.TopicAlreadyExists) {
		return err
	}
	_, errOut, err := a.run(ctx, append(strings.Fields(c[1]), prefix+"mended", "--reason", "the type has no valid name")...)
	if err != nil {
		if strings.Contains(errOut, "no refused event matches") || strings.Contains(errOut, "may still reach Kafka") || strings.Contains(errOut, "still not retried") { // the events are on their way
			return nil
		}
		return err
	}
	a.say("operator: walpost %s %smended", c[1], prefix)
	return nil
}
