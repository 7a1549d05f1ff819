// An application with sarama 1.38 and its default settings, which send requests that Kafka 4.0 has removed.
// sarama.go BOOTSTRAP TOPIC GROUP prints one line of JSON: see README.md.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/Shopify/sarama"
)

const (
	records  = 3
	patience = 30 * time.Second
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// Reads up to one offset, and then ends the session, which commits.
type reader struct {
	last int64
	read []int64
}

func (*reader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*reader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r *reader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		r.read = append(r.read, message.Offset)
		session.MarkMessage(message, "")
		if message.Offset == r.last {
			break
		}
	}
	return nil
}

func writeAndRead(client sarama.Client, topic, group string) []int64 {
	producer, handler := must(sarama.NewSyncProducerFromClient(client)), &reader{}
	for range records {
		_, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder("v")})
		check(err)
		handler.last = offset
	}
	limited, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	consumer := must(sarama.NewConsumerGroupFromClient(group, client))
	check(consumer.Consume(limited, []string{topic}, handler))
	check(consumer.Close())
	return handler.read
}

// A broker may learn of a new ACL after the controller has answered.
func awaitAcl(admin sarama.ClusterAdmin, filter sarama.AclFilter) []sarama.ResourceAcls {
	for end := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		if found := must(admin.ListAcls(filter)); len(found) > 0 || time.Now().After(end) {
			return found
		}
	}
}

// The answers that must be the same at each cluster.
func administer(admin sarama.ClusterAdmin, topic string) map[string]any {
	listed, keys := must(admin.ListTopics())[topic], []string{"retention.ms", "cleanup.policy"}
	answers := map[string]any{"partitions": listed.NumPartitions}
	for _, key := range keys {
		answers["listed "+key] = listed.ConfigEntries[key]
	}
	resource := sarama.ConfigResource{Type: sarama.TopicResource, Name: topic, ConfigNames: keys}
	for _, entry := range must(admin.DescribeConfig(resource)) {
		answers["described "+entry.Name] = entry
	}

	guarded := sarama.Resource{ResourceType: sarama.AclResourceTransactionalID, ResourceName: "sarama"}
	acl := sarama.Acl{Principal: "User:sarama", Host: "*", Operation: sarama.AclOperationWrite}
	acl.PermissionType = sarama.AclPermissionAllow
	check(admin.CreateACL(guarded, acl))
	filter := sarama.AclFilter{ResourceType: sarama.AclResourceAny, Principal: &acl.Principal}
	filter.Operation, filter.PermissionType = sarama.AclOperationAny, sarama.AclPermissionAny
	answers["listed ACLs"] = awaitAcl(admin, filter)
	for index, deleted := range must(admin.DeleteACL(filter, false)) {
		answers[fmt.Sprint("deleted ACL ", index)] = []any{deleted.Err, deleted.Resource, deleted.Acl}
	}

	logs := []string{}
	for _, directory := range must(admin.DescribeLogDirs([]int32{1}))[1] {
		for _, stored := range directory.Topics {
			if stored.Topic == topic {
				logs = append(logs, fmt.Sprint(stored.Partitions[0].PartitionID, stored.Partitions[0].Size > 0))
			}
		}
	}
	answers["logs"] = logs
	return answers
}

func main() {
	if len(os.Args) != 4 {
		fmt.Println("usage: sarama.go BOOTSTRAP TOPIC GROUP")
		return
	}
	topic, group := os.Args[2], os.Args[3]
	config := sarama.NewConfig()
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	client := must(sarama.NewClient([]string{os.Args[1]}, config))
	read := writeAndRead(client, topic, group)
	admin := must(sarama.NewClusterAdminFromClient(client))
	offsets := must(admin.ListConsumerGroupOffsets(group, map[string][]int32{topic: {0}}))
	result := map[string]any{"read": read, "committed": offsets.GetBlock(topic, 0).Offset}
	result["admin"] = administer(admin, topic)
	check(json.NewEncoder(os.Stdout).Encode(result))
}
