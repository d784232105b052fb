// The driver of franz-go: see ../../drivers.ts.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var background = context.Background()
var settings = map[string]string{}
var codecs = map[string]kgo.CompressionCodec{
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func connect(options ...kgo.Opt) *kgo.Client {
	seeds := kgo.SeedBrokers(strings.Split(settings["bootstrap.servers"], ",")...)
	return must(kgo.NewClient(append(options, seeds, kgo.MetadataMinAge(500*time.Millisecond))...))
}

func produce(topic string) {
	codec := codecs[settings["compression.type"]]
	options := []kgo.Opt{kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec)}
	id, isTransactional := settings["transactional.id"]
	if isTransactional {
		options = append(options, kgo.TransactionalID(id))
	}
	client := connect(options...)
	defer client.Close()
	if isTransactional {
		check(client.BeginTransaction())
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		client.Produce(background, kgo.KeyStringRecord(key, value), func(_ *kgo.Record, err error) {
			check(err)
			fmt.Println("acked", key)
		})
	}
	check(client.Flush(background))
}

func consume(topic string) {
	client := connect(kgo.ConsumerGroup(settings["group.id"]), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(time.Second))
	defer client.Close()
	running, stop := context.WithCancel(background)
	go func() {
		must(io.ReadAll(os.Stdin))
		stop()
	}()
	for fetches := client.PollFetches(running); running.Err() == nil; fetches = client.PollFetches(running) {
		check(fetches.Err())
		for _, record := range fetches.Records() {
			fmt.Printf("record %d %d %s %s\n", record.Partition, record.Offset, record.Key, record.Value)
		}
	}
	check(client.CommitUncommittedOffsets(background))
}

func main() {
	for _, pair := range os.Args[3:] {
		name, value, _ := strings.Cut(pair, "=")
		settings[name] = value
	}
	switch topic := os.Args[2]; os.Args[1] {
	case "produce":
		produce(topic)
	case "consume":
		consume(topic)
	case "create":
		configs := map[string]*string{"retention.ms": kadm.StringPtr("3600000")}
		must(kadm.NewClient(connect()).CreateTopic(background, 3, -1, configs, topic))
	case "delete":
		must(kadm.NewClient(connect()).DeleteTopic(background, topic))
	case "describe":
		fmt.Println("partitions", len(must(kadm.NewClient(connect()).ListTopics(background))[topic].Partitions))
	}
}
