// The driver of franz-go: see ../../../drivers.ts.
package main

import (
	"context"
	"fmt"
	"time"

	. "drivers/driver"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var background = context.Background()
var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func connect(options ...kgo.Opt) *kgo.Client {
	return Must(kgo.NewClient(append(options, kgo.SeedBrokers(Brokers...), kgo.MetadataMinAge(500*time.Millisecond))...))
}

func produce() {
	options := []kgo.Opt{kgo.DefaultProduceTopic(Topic)}
	if name, isSet := Settings["compression.type"]; isSet {
		options = append(options, kgo.ProducerBatchCompression(codecs[name]))
	}
	id, isTransactional := Settings["transactional.id"]
	if isTransactional {
		options = append(options, kgo.TransactionalID(id))
	}
	client := connect(options...)
	defer client.Close()
	if isTransactional {
		Check(client.BeginTransaction())
	}
	EachInput(func(key, value string) {
		client.Produce(background, kgo.KeyStringRecord(key, value), func(_ *kgo.Record, err error) {
			Check(err)
			fmt.Println("acked", key)
		})
	})
	Check(client.Flush(background))
}

func consume() {
	client := connect(kgo.ConsumerGroup(Settings["group.id"]), kgo.ConsumeTopics(Topic), kgo.FetchMaxWait(time.Second))
	defer client.Close()
	running := UntilEndOfInput()
	for fetches := client.PollFetches(running); running.Err() == nil; fetches = client.PollFetches(running) {
		Check(fetches.Err())
		for _, record := range fetches.Records() {
			PrintRecord(int(record.Partition), record.Offset, record.Key, record.Value)
		}
	}
	Check(client.CommitUncommittedOffsets(background))
}

func main() {
	switch Command {
	case "produce":
		produce()
	case "consume":
		consume()
	case "create":
		configs := map[string]*string{"retention.ms": kadm.StringPtr("3600000")}
		Must(kadm.NewClient(connect()).CreateTopic(background, 3, -1, configs, Topic))
	case "delete":
		Must(kadm.NewClient(connect()).DeleteTopic(background, Topic))
	case "describe":
		fmt.Println("partitions", len(Must(kadm.NewClient(connect()).ListTopics(background))[Topic].Partitions))
	}
}
