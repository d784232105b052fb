// The driver of kafka-go: see ../../../drivers.ts.
package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"

	. "drivers/driver"

	"github.com/segmentio/kafka-go"
)

var background = context.Background()

func writeAgain(writer *kafka.Writer, messages []kafka.Message) {
	for _, message := range messages {
		Check(writer.WriteMessages(background, kafka.Message{Key: message.Key, Value: message.Value}))
	}
}

func produce() {
	writer := kafka.Writer{Addr: kafka.TCP(Brokers...), Topic: Topic, Async: true}
	if name, isSet := Settings["compression.type"]; isSet {
		Check(writer.Compression.UnmarshalText([]byte(name)))
	}
	if acks, isSet := Settings["acks"]; isSet {
		Check(writer.RequiredAcks.UnmarshalText([]byte(acks)))
	}
	var unacknowledged sync.WaitGroup
	writer.Completion = func(messages []kafka.Message, err error) {
		// The writer does not retry while a partition has no leader, so its application has to.
		if _, retries := Settings["retries"]; retries && err != nil {
			time.AfterFunc(time.Second, func() { writeAgain(&writer, messages) })
			return
		}
		Check(err)
		for _, message := range messages {
			fmt.Println("acked", string(message.Key))
			unacknowledged.Done()
		}
	}
	EachInput(func(key, value string) {
		unacknowledged.Add(1)
		Check(writer.WriteMessages(background, kafka.Message{Key: []byte(key), Value: []byte(value)}))
	})
	unacknowledged.Wait()
	Check(writer.Close())
}

func consume() {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:     Brokers,
		Topic:       Topic,
		GroupID:     Settings["group.id"],
		MaxWait:     time.Second,
		ErrorLogger: log.Default(),
	})
	running := UntilEndOfInput()
	for message, err := reader.ReadMessage(running); running.Err() == nil; message, err = reader.ReadMessage(running) {
		Check(err)
		PrintRecord(message.Partition, message.Offset, message.Key, message.Value)
	}
	Check(reader.Close())
}

func connect() *kafka.Conn {
	return Must(kafka.Dial("tcp", Brokers[0]))
}

func main() {
	switch Command {
	case "produce":
		produce()
	case "consume":
		consume()
	case "create":
		configs := []kafka.ConfigEntry{{ConfigName: "retention.ms", ConfigValue: "3600000"}}
		spec := kafka.TopicConfig{Topic: Topic, NumPartitions: 3, ReplicationFactor: 1, ConfigEntries: configs}
		Check(connect().CreateTopics(spec))
	case "delete":
		Check(connect().DeleteTopics(Topic))
	case "describe":
		fmt.Println("partitions", len(Must(connect().ReadPartitions(Topic))))
	}
}
