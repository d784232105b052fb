// The driver of franz-go: see ../../../drivers.ts.
package main

import (
	"context"
	"fmt"
	"strings"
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

func reporter(event string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		for _, partitions := range topics {
			fmt.Println(event, strings.ReplaceAll(strings.Trim(fmt.Sprint(partitions), "[]"), " ", ","))
		}
	}
}

// This replaces the default callback, which commits too.
func onRevoked(_ context.Context, client *kgo.Client, topics map[string][]int32) {
	Check(client.CommitUncommittedOffsets(background))
	reporter("revoked")(background, client, topics)
}

func consume() {
	options := []kgo.Opt{kgo.ConsumerGroup(Settings["group.id"]), kgo.ConsumeTopics(Topic), kgo.FetchMaxWait(time.Second)}
	if Settings["group.protocol"] == "consumer" {
		options = append(options, kgo.ServerSideBalancer(), kgo.OnPartitionsAssigned(reporter("assigned")))
		options = append(options, kgo.OnPartitionsRevoked(onRevoked), kgo.OnPartitionsLost(reporter("revoked")))
	}
	if Settings["group.remote.assignor"] == "range" {
		options = append(options, kgo.Balancers(kgo.RangeBalancer()))
	}
	if id, isStatic := Settings["group.instance.id"]; isStatic {
		options = append(options, kgo.InstanceID(id))
	}
	if strings.HasPrefix(Topic, "^") {
		options = append(options, kgo.ConsumeRegex())
	}
	client := connect(options...)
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
