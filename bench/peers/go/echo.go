package main

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

func serveEcho(connection *nats.Conn, input io.Reader) {
	_, err := connection.Subscribe("echo", func(request *nats.Msg) { check(request.Respond(request.Data)) })
	check(err)
	check(connection.Flush())
	fmt.Println("ready")
	_, err = io.Copy(io.Discard, input)
	check(err)
}

// Runs one loop for each input line "BYTES CONCURRENCY MILLISECONDS", like EchoLoop.java.
func runCalls(connection *nats.Conn, input io.Reader) {
	for {
		var size, concurrency, milliseconds int
		if _, err := fmt.Fscanln(input, &size, &concurrency, &milliseconds); err != nil {
			return
		}
		loop(connection, size, concurrency, time.Duration(milliseconds)*time.Millisecond)
	}
}

type call struct {
	reply   string
	value   []byte
	started time.Time
}

// All answers come to one subscription, which is faster than a goroutine for each request.
func loop(connection *nats.Conn, size, concurrency int, length time.Duration) {
	inbox := nats.NewInbox() + "."
	calls := make([]call, concurrency)
	send := func(one *call) {
		one.value[0]++
		one.started = time.Now()
		check(connection.PublishRequest("echo", one.reply, one.value))
	}
	var lock sync.Mutex
	var answers, wrong int
	var delaysUs []int64
	running, open, ended := true, concurrency, make(chan struct{})
	subscription, err := connection.Subscribe(inbox+"*", func(answer *nats.Msg) {
		index, err := strconv.Atoi(answer.Subject[len(inbox):])
		check(err)
		lock.Lock()
		defer lock.Unlock()
		one := &calls[index]
		if !bytes.Equal(answer.Data, one.value) {
			wrong++
		}
		if answers++; answers%8 == 0 {
			delaysUs = append(delaysUs, time.Since(one.started).Microseconds())
		}
		if running {
			send(one)
		} else if open--; open == 0 {
			close(ended)
		}
	})
	check(err)
	start := time.Now()
	for index := range calls {
		calls[index] = call{reply: inbox + strconv.Itoa(index), value: make([]byte, size)}
		rand.Read(calls[index].value)
		send(&calls[index])
	}
	time.Sleep(length)
	lock.Lock()
	running = false
	ops, seconds := answers, time.Since(start).Seconds()
	lock.Unlock()
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
	}
	check(subscription.Unsubscribe())
	lock.Lock()
	defer lock.Unlock()
	slices.Sort(delaysUs)
	delay := func(share float64) int64 {
		if len(delaysUs) == 0 {
			return 0
		}
		return delaysUs[int(float64(len(delaysUs))*share)]
	}
	fmt.Printf(`{"ops":%d,"opsWithDrain":%d,"seconds":%f,"failed":0,"wrong":%d,"hanging":%d,`, ops, answers, seconds, wrong, open)
	fmt.Printf(`"delays":{"p50us":%d,"p99us":%d,"p999us":%d}}`+"\n", delay(0.5), delay(0.99), delay(0.999))
}
