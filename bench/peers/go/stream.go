package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Answers the commands that bench/copies/client.ts describes.
func runStream(connection *nats.Conn, input io.Reader) {
	var size, inFlight int
	_, err := fmt.Fscanln(input, &size, &inFlight)
	check(err)
	js, err := jetstream.New(connection, jetstream.WithPublishAsyncMaxPending(2*inFlight))
	check(err)
	stream := createStream(js)
	fmt.Println("ready")
	written := 0
	for {
		var verb string
		var milliseconds int
		if _, err := fmt.Fscanln(input, &verb, &milliseconds); err != nil {
			return
		}
		start, records := time.Now(), written
		if verb == "write" {
			records = write(js, written, size, inFlight, start.Add(time.Duration(milliseconds)*time.Millisecond))
			written += records
		} else {
			read(stream, written, size)
		}
		fmt.Printf(`{"records":%d,"seconds":%f}`+"\n", records, time.Since(start).Seconds())
	}
}

// Tries again while the servers elect their leaders, and returns when both replicas follow.
func createStream(js jetstream.JetStream) jetstream.Stream {
	config := jetstream.StreamConfig{Name: "bench", Subjects: []string{"bench"}, Storage: jetstream.FileStorage, Replicas: 3}
	var last error
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		attempt, cancel := context.WithTimeout(context.Background(), time.Second)
		stream, err := js.CreateStream(attempt, config)
		if err == nil {
			_, err = stream.Info(attempt)
		}
		cancel()
		if last = err; err != nil {
			continue
		}
		if cluster := stream.CachedInfo().Cluster; len(cluster.Replicas) == 2 && cluster.Replicas[0].Current && cluster.Replicas[1].Current {
			return stream
		}
	}
	log.Fatalf("no stream with three replicas: %v", last)
	return nil
}

func fill(value []byte, number int) []byte {
	for at := range value {
		value[at] = byte(number + at)
	}
	binary.BigEndian.PutUint32(value, uint32(number))
	return value
}

func write(js jetstream.JetStream, first, size, inFlight int, end time.Time) int {
	window := make([]jetstream.PubAckFuture, inFlight)
	await := func(future jetstream.PubAckFuture) {
		if future == nil {
			return
		}
		select {
		case <-future.Ok():
		case err := <-future.Err():
			log.Fatal(err)
		}
	}
	count := 0
	for ; time.Now().Before(end); count++ {
		await(window[count%inFlight])
		future, err := js.PublishAsync("bench", fill(make([]byte, size), first+count))
		check(err)
		window[count%inFlight] = future
	}
	for _, future := range window {
		await(future)
	}
	return count
}

func read(stream jetstream.Stream, count, size int) {
	consumer, err := stream.OrderedConsumer(context.Background(), jetstream.OrderedConsumerConfig{})
	check(err)
	next, expected, done := 0, make([]byte, size), make(chan struct{})
	reading, err := consumer.Consume(func(message jetstream.Msg) {
		if !bytes.Equal(message.Data(), fill(expected, next)) {
			log.Fatalf("record %d is wrong", next)
		}
		if next++; next == count {
			close(done)
		}
	}, jetstream.PullMaxMessages(10_000))
	check(err)
	<-done
	reading.Stop()
}
