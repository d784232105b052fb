// The driver of Sarama: see ../../../drivers.ts. Sarama 1.38 does not negotiate, and sends old versions of requests.
package main

import (
	"fmt"
	"log"
	"sync"
	"time"

	. "drivers/driver"

	"github.com/Shopify/sarama"
)

var config = sarama.NewConfig()

func produce() {
	if name, isSet := Settings["compression.type"]; isSet {
		Check(config.Producer.Compression.UnmarshalText([]byte(name)))
	}
	if config.Producer.Compression == sarama.CompressionZSTD {
		config.Version = sarama.V2_1_0_0
	}
	if Settings["enable.idempotence"] == "true" {
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1
	}
	if Settings["acks"] == "-1" {
		config.Producer.RequiredAcks = sarama.WaitForAll
	}
	config.Producer.Transaction.ID = Settings["transactional.id"]
	config.Producer.Return.Successes = true
	producer := Must(sarama.NewAsyncProducer(Brokers, config))
	var unacknowledged sync.WaitGroup
	go func() {
		EachInput(func(key, value string) {
			unacknowledged.Add(1)
			message := sarama.ProducerMessage{Topic: Topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value)}
			producer.Input() <- &message
		})
		unacknowledged.Wait()
		producer.AsyncClose()
	}()
	go func() {
		for err := range producer.Errors() {
			if _, retries := Settings["retries"]; !retries {
				log.Fatal(err)
			}
			// The producer gives up during a long election, so its application has to send the record again.
			again := &sarama.ProducerMessage{Topic: Topic, Key: err.Msg.Key, Value: err.Msg.Value}
			time.AfterFunc(time.Second, func() { producer.Input() <- again })
		}
	}()
	for message := range producer.Successes() {
		fmt.Println("acked", message.Key)
		unacknowledged.Done()
	}
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		PrintRecord(int(message.Partition), message.Offset, message.Key, message.Value)
	}
	return nil
}

func consume() {
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group := Must(sarama.NewConsumerGroup(Brokers, Settings["group.id"], config))
	for running := UntilEndOfInput(); running.Err() == nil; {
		Check(group.Consume(running, []string{Topic}, printer{}))
	}
	Check(group.Close())
}

func admin() sarama.ClusterAdmin {
	return Must(sarama.NewClusterAdmin(Brokers, config))
}

func main() {
	sarama.Logger = log.Default()
	if version, isSet := Settings["version"]; isSet {
		config.Version = Must(sarama.ParseKafkaVersion(version))
	}
	switch Command {
	case "produce":
		produce()
	case "consume":
		consume()
	case "create":
		configs := map[string]*string{"retention.ms": new("3600000")}
		detail := sarama.TopicDetail{NumPartitions: 3, ReplicationFactor: 1, ConfigEntries: configs}
		Check(admin().CreateTopic(Topic, &detail, false))
	case "delete":
		Check(admin().DeleteTopic(Topic))
	case "describe":
		fmt.Println("partitions", Must(admin().ListTopics())[Topic].NumPartitions)
	}
}
