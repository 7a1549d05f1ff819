// The applications of README.md with franz-go.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	partitions = 2
	pause      = 200 * time.Millisecond
	sendPause  = 50 * time.Millisecond
)

var (
	forever              = context.Background()
	topic, scriptedTopic string
	settings             []kgo.Opt
	scripted             = map[string]*kgo.Client{}
	events               []string
	eventsLock           sync.Mutex
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func note(event, name string, detail any) {
	eventsLock.Lock()
	defer eventsLock.Unlock()
	events = append(events, event+":"+name+":"+strings.Join(strings.Fields(fmt.Sprint(detail)), "_"))
}

// One bootstrap listener is always closed, and franz-go hands the refused connection to the application.
func noteFailure(name string, err error) {
	if !errors.Is(err, syscall.ECONNREFUSED) {
		note("failed", name, err)
	}
}

func news() string {
	eventsLock.Lock()
	defer eventsLock.Unlock()
	told := strings.Join(events, " ")
	events = nil
	return told
}

func newClient(own ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(own, settings...)...))
}

func consume(group string) error {
	// Like the other clients, this one goes to the end if it loses its place. So a reset shows as a skip.
	client := newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	for ; ; time.Sleep(pause) {
		fetches := client.PollFetches(forever)
		fetches.EachError(func(_ string, _ int32, err error) { noteFailure(group, err) })
		fetches.EachRecord(func(one *kgo.Record) {
			note("read", group, fmt.Sprintf("%d:%d:%s", one.Partition, one.Offset, one.Value))
		})
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := client.CommitUncommittedOffsets(forever); err != nil {
			noteFailure(group, err)
		} else {
			note("committed", group, "")
		}
	}
}

func numbered(name string, partition, number int) *kgo.Record {
	value := fmt.Appendf(nil, "%s/%d/%d", name, os.Getpid(), number)
	return &kgo.Record{Topic: topic, Partition: int32(partition), Value: value}
}

func noteRecord(event, name string, record *kgo.Record) {
	note(event, name, fmt.Sprintf("%d:%s", record.Partition, record.Value))
}

func produce(name string) error {
	client := newClient()
	for number := 0; ; number++ {
		client.Produce(forever, numbered(name, number%partitions, number), func(record *kgo.Record, err error) {
			if err != nil {
				note("failed", name, err)
			} else {
				noteRecord("stored", name, record)
			}
		})
		time.Sleep(sendPause)
	}
}

func transact(name string) error {
	client := newClient(kgo.TransactionalID(name))
	for number := 0; ; number++ {
		time.Sleep(pause)
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		var records []*kgo.Record
		for partition := range partitions {
			records = append(records, numbered(name, partition, number))
		}
		outcome := "stored"
		if err := client.ProduceSync(forever, records...).FirstErr(); err != nil {
			noteFailure(name, err)
			outcome = "aborted"
			if err := client.EndTransaction(forever, kgo.TryAbort); err != nil {
				return err
			}
		} else if err := client.EndTransaction(forever, kgo.TryCommit); err != nil {
			// An abort would now succeed without a request, also if the transaction has committed.
			note("replaced", name, err)
			client.Close()
			client = newClient(kgo.TransactionalID(name))
			continue
		}
		for _, record := range records {
			noteRecord(outcome, name, record)
		}
	}
}

func perform(words []string) error {
	name, own := "", []kgo.Opt{}
	if words[0] != "plain" {
		name = words[1]
		// A commit dials the lost broker until the next refresh of the metadata.
		own = append(own, kgo.TransactionalID(name), kgo.TransactionTimeout(10*time.Minute), kgo.MetadataMaxAge(10*time.Second))
	}
	if scripted[name] == nil {
		scripted[name] = newClient(own...)
	}
	client := scripted[name]
	switch words[0] {
	case "begin":
		return client.BeginTransaction()
	case "commit", "abort":
		return client.EndTransaction(forever, words[0] == "commit")
	}
	job := words[len(words)-3:]
	var records []*kgo.Record
	for number := range must(strconv.Atoi(job[1])) {
		partition, value := int32(must(strconv.Atoi(job[0]))), fmt.Appendf(nil, "%s-%d", job[2], number)
		records = append(records, &kgo.Record{Topic: scriptedTopic, Partition: partition, Value: value})
	}
	return client.ProduceSync(forever, records...).FirstErr()
}

func main() {
	topic, scriptedTopic = os.Args[2], os.Args[3]
	settings = []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		// kafka-python and the scenario's own client cannot read the default, Snappy.
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
	for _, setting := range os.Args[4:] {
		key, text, _ := strings.Cut(setting, "=")
		value := time.Duration(must(strconv.Atoi(text))) * time.Millisecond
		settings = append(settings, map[string]kgo.Opt{
			"session.timeout.ms":    kgo.SessionTimeout(value),
			"heartbeat.interval.ms": kgo.HeartbeatInterval(value),
			"metadata.min.age.ms":   kgo.MetadataMinAge(value),
			"retry.backoff.ms":      kgo.RetryBackoffFn(func(int) time.Duration { return value }),
		}[key])
	}
	applications := map[string]func(string) error{"classic": consume, "idempotent": produce, "transactional": transact}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch words := strings.Fields(input.Text()); words[0] {
		case "news":
			fmt.Println("ok", news())
		case "start":
			go func() { note("ended", words[1], applications[words[2]](words[1])) }()
			fmt.Println("ok")
		default:
			if err := perform(words); err != nil {
				fmt.Println("error", err)
			} else {
				fmt.Println("ok")
			}
		}
	}
}
