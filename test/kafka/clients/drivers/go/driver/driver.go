// Package driver has the arguments, input and output of a driver in Go: see ../../../drivers.ts.
package driver

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
)

var Command, Topic = os.Args[1], os.Args[2]
var Settings = parseSettings(os.Args[3:])
var Brokers = strings.Split(Settings["bootstrap.servers"], ",")

func parseSettings(pairs []string) map[string]string {
	settings := map[string]string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		settings[name] = value
	}
	return settings
}

func Check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Must[T any](value T, err error) T {
	Check(err)
	return value
}

// EachInput calls send for each line of the input.
func EachInput(send func(key, value string)) {
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		key, value, _ := strings.Cut(lines.Text(), " ")
		send(key, value)
	}
	Check(lines.Err())
}

// UntilEndOfInput returns a context that is canceled at the end of the input.
func UntilEndOfInput() context.Context {
	running, stop := context.WithCancel(context.Background())
	go func() {
		Must(io.ReadAll(os.Stdin))
		stop()
	}()
	return running
}

func PrintRecord(partition int, offset int64, key, value []byte) {
	fmt.Printf("record %d %d %s %s\n", partition, offset, key, value)
}
